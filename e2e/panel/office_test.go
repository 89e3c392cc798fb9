//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAPrivateServerIsAllowedFromThePanel(t *testing.T) {
	t.Parallel()
	needs(t)
	harness.Isolated(t, func(t *testing.T) {
		const office = "10.77.0.5"
		harness.IP(t, "address", "add", office+"/32", "dev", "lo")
		c := harness.Start(t, harness.Options{Nodes: 1})
		c.Must("oidc", "create", "corp", "--issuer", "https://"+office, "--client-id", "debvisor",
			"--redirect-url", "https://"+c.Nodes[0].Address+api.OIDCCallbackPath, "--grant", "group=ops roles=viewer")
		c.Must("secret", "put", "ldap", "--generate")
		c.Must("ldap", "create", "staff", "--url", "ldaps://"+office+":636", "--schema", "openldap", "--base", "dc=corp,dc=test",
			"--bind-dn", "cn=svc,dc=corp,dc=test", "--bind-secret-name", "ldap", "--grant", "group=cn=ops,dc=corp,dc=test roles=viewer")
		browse(t, c, "office.mjs", shots(t, "office"), "OFFICE_IP="+office)
	})
}
