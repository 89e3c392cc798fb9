//go:build linux

package cli

import (
	"net"
	"testing"

	"github.com/debvisor/debvisor/api"
)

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
	u.run(t, "ldap", "create", "corp", "--url", "ldaps://"+silent.Addr().String(), "--schema", "openldap", "--base", "dc=corp",
		"--bind-dn", "cn=reader,dc=corp", "--bind-secret", "ldap", "--grant", "group=cn=Domain Admins,dc=corp roles=operator")
	u.says("ldap show corp", "cn=Domain Admins,dc=corp: operator")
	u.run(t, "ldap", "set", "corp", "--add-grant", `group="CN=Dev, DC=corp" roles=developer tenants=default`)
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
	u.must("ldap delete corp --yes")
}
