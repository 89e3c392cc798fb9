//go:build linux

package cli

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const ldapFile = `ldap_provider "lab" {
  urls        = ["ldaps://%s"]
  schema      = "active_directory"
  base        = "dc=lab"
  bind_dn     = "reader@lab"
  bind_secret = secret("ldap")
  grant %q { roles = ["viewer"] }
  grant %q { roles = ["viewer"] }
}
`

func TestLDAPProviders(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	u := userOfDev(t, t.TempDir())
	password := writeIn(t, t.TempDir(), "password", "canary linden quarry")
	u.must("secret put ldap --file " + password)
	must := func(args ...string) {
		if got := u.run(t, args...); got.status != statusDone {
			t.Fatalf("%v: %s", args, got.err)
		}
	}
	must("ldap", "create", "corp", "--url", "ldaps://"+silent.Addr().String(), "--schema", "openldap", "--base", "dc=corp",
		"--bind-dn", "cn=reader,dc=corp", "--bind-secret-name", "ldap", "--grant", "group=cn=Domain Admins,dc=corp roles=operator")
	u.says("ldap show corp", "cn=Domain Admins,dc=corp: operator")
	must("ldap", "set", "corp", "--add-grant", "group=* roles=viewer") // stays the last grant
	must("ldap", "set", "corp", "--add-grant", "group=CN=Dev, DC=corp roles=developer tenants=default")
	u.says("ldap show corp -o json", `"CN=Dev, DC=corp"`)
	u.speaks(t, "ldap list", "", "")
	u.speaks(t, "ldap show", "corp", "")
	u.speaks(t, "ldap set", "corp --check-interval 5m --plan", "changes")
	u.speaks(t, "ldap delete", "corp --plan", "changes")
	u.refuses(map[string]string{
		"ldap test corp ada":  "outbound_allow",
		"ldap test other ada": "does not exist",
		"login --ldap corp":   "USER",
		"login --ldap corp ada --password-file " + password:  "ldap test corp",
		"login --ldap other ada --password-file " + password: "does not exist",
	})
	u.conditionIs(api.EventIntegrationFailed, api.ConditionFailing)
	if c := u.failing(api.EventIntegrationFailed); !strings.Contains(c.Advice.Manual, "outbound_allow") {
		t.Errorf("the error's own advice is lost: %+v", c)
	}
	for _, order := range [][2]string{{"cn=a", "cn=b"}, {"cn=b", "cn=a"}} { // the first match applies, so the order is a change
		u.must("apply --yes -f " + writeIn(t, t.TempDir(), "lab.hcl", fmt.Sprintf(ldapFile, silent.Addr(), order[0], order[1])))
		var stored api.LDAPProvider
		decodeJSON(t, u.must("ldap show lab -o json"), &stored)
		if stored.Grants[0].Group != order[0] {
			t.Errorf("the grants are %v, want the order %v", stored.Grants, order)
		}
	}
	u.must("ldap delete corp --yes")
}
