//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/ldap"
)

func TestAnLDAPUserSignsIn(t *testing.T) {
	t.Parallel()
	needs(t)
	s := ldap.StartOpenLDAP(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	s.Connect(c, s.AddGroup("ops", s.AddGroup("night", s.AddUser("Ada.King"))))
	browse(t, c, "ldap.mjs", shots(t, "ldap"), "LDAP_PASSWORD="+ldap.Password)
}
