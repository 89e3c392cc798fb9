package httpd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// newChief is newTenants with an administrator of shop, and how to ask as that one.
func newChief(t *testing.T) (*server, func(int, string, string, string, ...string) answer) {
	t.Helper()
	s := newTenants(t)
	s.want(201, "PUT", "/v1/users/chief", `{"roles":["admin"],"tenants":["shop"]}`)
	return s, s.as("chief", `"role":"admin","owner":"chief"`)
}

func tagOfRole(s *server, name string) string {
	return fmt.Sprintf(`"%d"`, fsm.Roles.Get(s.f.Read(), name).Modified)
}

// TestAnAdminOfATenantDefinesRolesThere: who has one may do there what it says, and
// it is seen there and nowhere else.
func TestAnAdminOfATenantDefinesRolesThere(t *testing.T) {
	t.Parallel()
	s, chief := newChief(t)
	s.want(201, "PUT", "/v1/roles/wide", `{"inherits":["viewer"]}`)
	s.want(201, "PUT", "/v1/roles/of-lab", `{"tenants":["lab"],"inherits":["viewer"]}`)
	chief(201, "POST", "/v1/roles", `{"name":"night","tenants":["shop"],"inherits":["viewer"],"rules":[{"verbs":["create"],"kinds":["network"]}]}`)
	chief(201, "POST", "/v1/api_keys", `{"name":"of-night","role":"night","no_owner":false}`)
	chief(201, "PUT", "/v1/users/kim", `{"service":true,"roles":["night"],"tenants":["shop"]}`)
	kim := s.as("kim", `"role":"night","owner":"kim"`)
	kim(201, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)
	kim(403, "POST", "/v1/vms?tenant=shop", vmBody("web"))
	chief(200, "PUT", "/v1/roles/night", `{"tenants":["shop"],"inherits":["viewer"]}`, "If-Match", tagOfRole(s, "night"))
	kim(403, "POST", "/v1/networks?tenant=shop", `{"name":"more","driver":"isolated"}`)
	for _, list := range []string{string(chief(200, "GET", "/v1/roles", "").body), string(kim(200, "GET", "/v1/roles", "").body)} {
		if !strings.Contains(list, `"night"`) || strings.Contains(list, `"wide"`) || strings.Contains(list, `"of-lab"`) {
			t.Errorf("roles are %s", list)
		}
	}
	var may api.Permission
	chief(200, "GET", "/v1/can-i?verb=create&kind=role", "").into(t, &may)
	if !may.Allowed {
		t.Errorf("can-i create role: %+v", may)
	}
	chief(409, "DELETE", "/v1/roles/night", "", "If-Match", "*")
	chief(204, "DELETE", "/v1/users/kim", "", "If-Match", "*")
	chief(204, "DELETE", "/v1/api_keys/of-night", "")
	chief(204, "DELETE", "/v1/roles/night", "", "If-Match", "*")
}

// TestARoleOfATenantStaysInIt: nobody who acts elsewhere has it, no role of others
// inherits it, and it becomes none of theirs.
func TestARoleOfATenantStaysInIt(t *testing.T) {
	t.Parallel()
	s, chief := newChief(t)
	chief(201, "PUT", "/v1/roles/night", `{"tenants":["shop"],"rules":[{"verbs":["*"],"kinds":["*"]}]}`)
	s.want(201, "PUT", "/v1/roles/of-lab", `{"tenants":["lab"],"inherits":["viewer"]}`)
	s.want(201, "PUT", "/v1/roles/both", `{"tenants":["shop","lab"],"inherits":["viewer"]}`)
	for _, c := range []struct {
		status             int
		method, path, body string
	}{
		{400, "POST", "/v1/api_keys", `{"name":"up","role":"night","tenants":["lab"],"no_owner":true}`},
		{400, "POST", "/v1/api_keys", `{"name":"up","role":"night","tenants":["shop","lab"],"no_owner":true}`},
		{400, "POST", "/v1/api_keys", `{"name":"up","role":"night","no_owner":true}`},
		{400, "POST", "/v1/api_keys", `{"name":"up","role":"night","owner":"of-lab"}`},
		{400, "PUT", "/v1/users/up", `{"roles":["night"]}`},
		{400, "PUT", "/v1/users/up", `{"roles":["night"],"tenants":["lab"]}`},
		{400, "PUT", "/v1/users/up", `{"roles":["night"],"tenants":["shop","lab"]}`},
		{400, "PUT", "/v1/roles/up", `{"inherits":["night"]}`},
		{400, "PUT", "/v1/roles/up", `{"tenants":["lab"],"inherits":["night"]}`},
		{400, "PUT", "/v1/roles/up", `{"tenants":["shop","lab"],"inherits":["night"]}`},
		{400, "PUT", "/v1/roles/up", `{"tenants":["nowhere"]}`},
		{400, "PUT", "/v1/roles/night", fmt.Sprintf(`{"modified":%d}`, fsm.Roles.Get(s.f.Read(), "night").Modified)},
		{400, "PUT", "/v1/roles/night", fmt.Sprintf(`{"tenants":["lab"],"modified":%d}`, fsm.Roles.Get(s.f.Read(), "night").Modified)},
	} {
		s.want(c.status, c.method, c.path, c.body)
	}
	// A key of shop cannot be moved, and neither can whom it belongs to.
	s.want(201, "POST", "/v1/api_keys", `{"name":"there","role":"night","tenants":["shop"],"no_owner":true}`)
	s.want(400, "PUT", "/v1/api_keys/there", `{"tenants":["lab"]}`, s.keyAs("there")...)
	s.want(201, "PUT", "/v1/users/kim", `{"service":true,"roles":["night"],"tenants":["shop"]}`)
	s.want(400, "PUT", "/v1/users/kim", fmt.Sprintf(`{"service":true,"roles":["night"],"tenants":["shop","lab"],"modified":%d}`, modified(s, "kim")))
	// What an administrator of shop does not see is told in the words for what is missing.
	missing := chief(400, "PUT", "/v1/users/up", `{"roles":["no-such"],"tenants":["shop"]}`).problem(t).Detail
	if got := chief(400, "PUT", "/v1/users/up", `{"roles":["of-lab"],"tenants":["shop"]}`).problem(t).Detail; strings.ReplaceAll(got, "of-lab", "no-such") != missing {
		t.Errorf("a role of another tenant: %q, none: %q", got, missing)
	}
	for _, role := range []string{"of-lab", "both", "no-such"} {
		chief(404, "GET", "/v1/roles/"+role, "")
		chief(404, "DELETE", "/v1/roles/"+role, "", "If-Match", "*")
	}
	if fsm.Users.Get(s.f.Read(), "up") != nil || fsm.APIKeys.Get(s.f.Read(), "up") != nil || fsm.Roles.Get(s.f.Read(), "up") != nil {
		t.Error("it was made all the same")
	}
}

// TestARoleOfATenantGrowsNoFurtherThanTheTenant: what it inherits may grow later, and
// it may allow everything; neither makes anybody an administrator, or reaches out.
func TestARoleOfATenantGrowsNoFurtherThanTheTenant(t *testing.T) {
	t.Parallel()
	s, chief := newChief(t)
	s.want(201, "PUT", "/v1/roles/base", `{"inherits":["viewer"]}`)
	chief(201, "PUT", "/v1/roles/heir", `{"tenants":["shop"],"inherits":["base"]}`)
	chief(201, "PUT", "/v1/users/kim", `{"service":true,"roles":["heir"],"tenants":["shop"]}`)
	kim := s.as("kim", `"role":"heir","owner":"kim"`)
	kim(403, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)
	s.want(200, "PUT", "/v1/roles/base", `{"inherits":["viewer","admin"],"rules":[{"verbs":["*"],"kinds":["*"]}]}`, "If-Match", tagOfRole(s, "base"))
	kim(201, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)
	before := s.f.Read().StateHash()
	for _, c := range []struct {
		status             int
		method, path, body string
	}{
		{404, "GET", "/v1/networks/default?tenant=lab", ""},
		{403, "POST", "/v1/networks?tenant=lab", `{"name":"own","driver":"isolated"}`},
		{403, "GET", "/v1/nodes", ""},
		{403, "PUT", "/v1/roles/heir", fmt.Sprintf(`{"tenants":["shop"],"inherits":["admin"],"modified":%d}`, fsm.Roles.Get(s.f.Read(), "heir").Modified)},
		{403, "PUT", "/v1/roles/up", `{"tenants":["shop"]}`},
		{403, "POST", "/v1/roles", `{"name":"up","tenants":["shop"]}`},
		{403, "POST", "/v1/apply", `{"operations":[{"op":"role.put","body":{"name":"up","tenants":["shop"]}}]}`},
		{403, "DELETE", "/v1/roles/heir", ""},
		{403, "PUT", "/v1/users/up", `{"roles":["heir"],"tenants":["shop"]}`},
		{403, "POST", "/v1/users/chief/password", `{"password":"canary granite ferry lantern"}`},
		{403, "POST", "/v1/api_keys", `{"name":"up","role":"admin"}`},
		{403, "PUT", "/v1/tenants/shop", `{}`},
		{403, "POST", "/v1/cluster/backup", `{}`},
	} {
		kim(c.status, c.method, c.path, c.body, "If-Match", "*")
	}
	if after := s.f.Read().StateHash(); after != before {
		t.Error("something was changed")
	}
}

// TestRolesOfATenantHaveTheDenialsOfWhoMakesThem: an administrator who is denied
// something makes no role without the denial, and does not touch the denial.
func TestRolesOfATenantHaveTheDenialsOfWhoMakesThem(t *testing.T) {
	t.Parallel()
	s := newTenants(t)
	s.want(201, "PUT", "/v1/roles/base", `{"tenants":["shop"],"rules":[{"effect":"deny","verbs":["create"],"kinds":["network"]}]}`)
	s.want(201, "PUT", "/v1/roles/no-nets", `{"tenants":["shop"],"inherits":["base"]}`)
	s.want(201, "PUT", "/v1/users/chief", `{"roles":["admin","no-nets"],"tenants":["shop"]}`)
	chief := s.as("chief", `"role":"admin","owner":"chief"`)
	chief(403, "PUT", "/v1/roles/free", `{"tenants":["shop"],"inherits":["admin"]}`)
	for _, role := range []string{"base", "no-nets"} {
		if got := chief(403, "PUT", "/v1/roles/"+role, `{"tenants":["shop"],"inherits":["viewer"]}`, "If-Match", tagOfRole(s, role)).
			problem(t); !strings.Contains(got.Detail, "cannot change a role that it holds") {
			t.Errorf("%s: %+v", role, got)
		}
		chief(403, "DELETE", "/v1/roles/"+role, "", "If-Match", "*")
	}
	chief(201, "PUT", "/v1/roles/bound", `{"tenants":["shop"],"inherits":["admin","no-nets"]}`)
	chief(403, "PUT", "/v1/roles/bound", `{"tenants":["shop"],"inherits":["admin"]}`, "If-Match", tagOfRole(s, "bound"))
	chief(201, "PUT", "/v1/users/kim", `{"service":true,"roles":["bound"],"tenants":["shop"]}`)
	kim := s.as("kim", `"role":"bound","owner":"kim"`)
	kim(403, "POST", "/v1/networks?tenant=shop", `{"name":"own","driver":"isolated"}`)
}

// TestRolesOfTenantsHideNoOthers: neither the built-in ones nor those of the cluster,
// whose room they do not take.
func TestRolesOfTenantsHideNoOthers(t *testing.T) {
	t.Parallel()
	s, chief := newChief(t)
	s.want(201, "PUT", "/v1/roles/ops", `{"inherits":["viewer"]}`)
	for _, name := range api.BuiltInRoles() {
		chief(400, "PUT", "/v1/roles/"+name, `{"tenants":["shop"]}`)
	}
	chief(409, "POST", "/v1/roles", `{"name":"ops","tenants":["shop"]}`)
	chief(404, "PUT", "/v1/roles/ops", `{"tenants":["shop"]}`, "If-Match", tagOfRole(s, "ops"))
	chief(403, "PUT", "/v1/roles/up", `{}`)
	chief(403, "PUT", "/v1/roles/up", `{"tenants":["shop","lab"]}`)
	many := strings.TrimSuffix(strings.Repeat(`"a",`, 200), ",")
	chief(400, "PUT", "/v1/roles/up", fmt.Sprintf(`{"tenants":["shop"],"rules":[{"verbs":["*"],"kinds":["*"],"names":[%[1]s]},{"verbs":["*"],"kinds":["*"],"names":[%[1]s]},{"verbs":["*"],"kinds":["*"],"names":[%[1]s]}]}`, many))
	for i := range api.TenantRolesMax {
		chief(201, "PUT", fmt.Sprintf("/v1/roles/r%d", i), `{"tenants":["shop"]}`)
	}
	chief(409, "PUT", "/v1/roles/more", `{"tenants":["shop"]}`)
	s.want(201, "PUT", "/v1/roles/more", `{}`)
	s.want(409, "DELETE", "/v1/tenants/shop", "", "If-Match", "*")
	for _, heir := range []string{"r9", "r1"} { // before and after it by name
		s.want(200, "PUT", "/v1/roles/"+heir, `{"tenants":["shop"],"inherits":["r5"]}`, "If-Match", tagOfRole(s, heir))
	}
	s.want(204, "DELETE", "/v1/users/of-both", "", "If-Match", "*")
	s.want(204, "POST", "/v1/tenants/shop/erase", "")
	if fsm.Roles.Get(s.f.Read(), "r5") != nil || fsm.Roles.Get(s.f.Read(), "ops") == nil {
		t.Error("the wrong roles went with the tenant")
	}
}

// TestARoleLeavesATenantThatNobodyHasItIn: so that the tenant can be erased while others
// keep the role.
func TestARoleLeavesATenantThatNobodyHasItIn(t *testing.T) {
	t.Parallel()
	s := newTenants(t)
	s.want(204, "DELETE", "/v1/users/of-both", "", "If-Match", "*")
	s.want(201, "PUT", "/v1/roles/both", `{"tenants":["shop","lab"],"inherits":["viewer"]}`)
	s.want(201, "PUT", "/v1/roles/heir", `{"tenants":["shop","lab"],"inherits":["both"]}`)
	s.want(201, "PUT", "/v1/users/kim", `{"service":true,"roles":["both"],"tenants":["shop","lab"]}`)
	s.want(409, "POST", "/v1/tenants/shop/erase", "")
	to := func(status int, name, body string) {
		t.Helper()
		s.want(status, "PUT", "/v1/roles/"+name, body, "If-Match", tagOfRole(s, name))
	}
	to(409, "both", `{"tenants":["lab"],"inherits":["viewer"]}`)
	s.want(200, "PUT", "/v1/users/kim", fmt.Sprintf(`{"service":true,"roles":["both"],"tenants":["lab"],"modified":%d}`, modified(s, "kim")))
	to(409, "both", `{"tenants":["lab"],"inherits":["viewer"]}`)
	to(200, "heir", `{"tenants":["lab"],"inherits":["both"]}`)
	to(400, "both", `{"inherits":["viewer"]}`)
	s.want(201, "PUT", "/v1/roles/wide", `{}`)
	to(400, "wide", `{"tenants":["lab"]}`)
	to(200, "both", `{"tenants":["lab"],"inherits":["viewer"]}`)
	to(400, "both", `{"tenants":["lab","shop"],"inherits":["viewer"]}`)
	s.want(204, "POST", "/v1/tenants/shop/erase", "")
	s.want(200, "GET", "/v1/roles/both", "")
}

// TestNothingNamesATenantTwice: what is in one tenant goes with it, however it was said.
func TestNothingNamesATenantTwice(t *testing.T) {
	t.Parallel()
	s := newTenants(t)
	twice := `"tenants":["shop","shop"]`
	for path, body := range map[string]string{
		"roles/up": `{` + twice + `}`,
		"users/up": `{"roles":["viewer"],` + twice + `}`,
		"api_keys": `{"name":"up","role":"viewer","no_owner":true,` + twice + `}`,
	} {
		method := "PUT"
		if path == "api_keys" {
			method = "POST"
		}
		if p := s.want(400, method, "/v1/"+path, body).problem(t); p.Field != "tenants" {
			t.Errorf("%s: %+v", path, p)
		}
	}
}
