package httpd_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/httpd"
)

// TestATenantsRolesLockNobodyOut: whatever an administrator of a tenant calls them.
func TestATenantsRolesLockNobodyOut(t *testing.T) {
	t.Parallel()
	s, chief := newChief(t)
	stem := strings.Repeat("0", api.NameLengthMax-4)
	for _, name := range []string{stem + "-1", stem + "0000"} {
		chief(201, "PUT", "/v1/roles/"+name, `{"tenants":["shop"],"rules":[{"verbs":["read"],"kinds":["vm"]}]}`)
	}
	s.want(200, "GET", "/v1/nodes", "")
	chief(200, "GET", "/v1/vms?tenant=shop", "")
}

// TestRolesThatCannotBeReadCanBeRepaired: who administers can still take them away, and
// whoever was denied something by one of them gains nothing.
func TestRolesThatCannotBeReadCanBeRepaired(t *testing.T) {
	t.Parallel()
	// Its name is that of the first rule of a role called "night".
	taken := authz.Rule{Name: "night-0", Effect: authz.Allow, Roles: []string{"none"}, Verbs: []authz.Verb{authz.Read}, Kinds: []string{api.KindVM}, Tenants: []string{authz.Any}}
	for name, tenants := range map[string]string{"of a tenant": `"tenants":["shop"],`, "of the cluster": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTenants(t, func(c *httpd.Config) { c.Rules = []authz.Rule{taken} })
			deny := `"rules":[{"effect":"deny","verbs":["create"],"kinds":["network"]}]`
			s.want(201, "PUT", "/v1/roles/wide", `{"inherits":["developer"]}`)
			s.want(201, "PUT", "/v1/roles/base", `{`+deny+`}`)
			s.want(201, "PUT", "/v1/roles/no-nets", `{`+tenants+`"inherits":["base"]}`)
			s.want(201, "PUT", "/v1/users/kim", `{"service":true,"roles":["developer","no-nets"],"tenants":["shop"]}`)
			s.want(201, "PUT", "/v1/users/lee", `{"service":true,"roles":["developer"],"tenants":["shop"]}`)
			kim, lee := s.as("kim", `"role":"developer","owner":"kim"`), s.as("lee", `"role":"developer","owner":"lee"`)
			kim(403, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)

			s.want(201, "PUT", "/v1/roles/night", `{`+tenants+`"rules":[{"verbs":["read"],"kinds":["vm"]}]}`)
			kim(403, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)
			lee(201, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)

			s.want(204, "DELETE", "/v1/roles/night", "", "If-Match", "*")
			kim(200, "GET", "/v1/networks?tenant=shop", "")
			kim(403, "POST", "/v1/networks?tenant=shop", `{"name":"more","driver":"isolated"}`)
		})
	}
}
