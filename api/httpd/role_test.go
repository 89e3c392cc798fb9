package httpd_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// as makes a key and returns what sends its requests.
func (s *server) as(name, more string) func(status int, method, path, body string, headers ...string) answer {
	s.tb.Helper()
	var made api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", fmt.Sprintf(`{"name":%q,%s}`, name, more)).into(s.tb, &made)
	return func(status int, method, path, body string, headers ...string) answer {
		s.tb.Helper()
		return s.want(status, method, path, body, append([]string{"Authorization", "Bearer " + made.Key}, headers...)...)
	}
}

const networkBody = `{"driver":"isolated"}`

func TestBuiltInRolesMayWhatTheirNamesSay(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	for role, want := range map[string]map[string]int{
		api.RoleOperator:  {"GET /v1/vms": 200, "PUT /v1/networks/op": 201, "PUT /v1/tenants/op": 403, "POST /v1/api_keys": 403, "GET /v1/api_keys": 403, "POST /v1/nodes/node1/schedule": 200, "PUT /v1/roles/op": 403, "GET /v1/roles": 200, "PUT /v1/config/cluster": 403},
		api.RoleDeveloper: {"GET /v1/vms": 200, "PUT /v1/networks/dev": 201, "PUT /v1/tenants/dev": 403, "POST /v1/api_keys": 403, "GET /v1/nodes": 200, "POST /v1/nodes/node1/schedule": 403, "GET /v1/roles": 403, "GET /metrics": 403},
		api.RoleViewer:    {"GET /v1/vms": 200, "GET /v1/vms/web": 200, "PUT /v1/networks/view": 403, "POST /v1/vms/web/stop": 403, "GET /v1/api_keys": 403, "GET /v1/nodes": 200, "PUT /v1/networks/view?plan=true": 200},
		api.RoleAuditor:   {"GET /v1/vms": 200, "GET /v1/api_keys": 200, "PUT /v1/networks/aud": 403, "GET /v1/roles": 200},
	} {
		send := s.as("key-"+role, fmt.Sprintf(`"role":%q`, role))
		for request, status := range want {
			method, path, _ := strings.Cut(request, " ")
			body := map[string]string{"PUT": `{}`, "POST": `{}`}[method]
			switch {
			case strings.HasPrefix(path, "/v1/networks/"):
				body = networkBody
			case path == "/v1/api_keys":
				if method == "POST" {
					body = `{"name":"mine","role":"viewer"}`
				}
			}
			send(status, method, path, body)
		}
	}
}

func TestAKeyOfATenantSeesThatTenantOnly(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/networks/mine?tenant=shop", networkBody)
	s.want(201, "PUT", "/v1/networks/theirs", networkBody)
	send := s.as("ci", `"role":"developer","tenants":["shop"]`)
	send(200, "GET", "/v1/networks/mine?tenant=shop", "")
	hidden := send(404, "GET", "/v1/networks/theirs?tenant=default", "").problem(t)
	absent := send(404, "GET", "/v1/networks/nowhere?tenant=default", "").problem(t)
	if hidden.Message != absent.Message || hidden.Code != absent.Code {
		t.Errorf("a hidden object answers %q, a missing one %q", hidden.Message, absent.Message)
	}
	send(404, "PUT", "/v1/networks/theirs?tenant=default", networkBody, "If-Match", "*")
	send(404, "DELETE", "/v1/networks/theirs?tenant=default", "", "If-Match", "*")
	for _, path := range []string{"/v1/networks?tenant=*", "/v1/networks?tenant=*&stale=true"} {
		if body := string(send(200, "GET", path, "").body); strings.Contains(body, "theirs") || !strings.Contains(body, "mine") {
			t.Errorf("%s: %s", path, body)
		}
	}
	send(403, "GET", "/v1/nodes", "")
	send(403, "PUT", "/v1/tenants/mine", `{}`)
	send(200, "POST", "/v1/apply", `{"operations":[{"op":"network.put","body":{"tenant":"shop","name":"more","driver":"isolated"}}]}`)
	send(404, "POST", "/v1/apply", `{"operations":[{"op":"network.put","body":{"tenant":"default","name":"more","driver":"isolated"}}]}`)
	s.want(409, "DELETE", "/v1/tenants/shop", "", "If-Match", "*")
}

// TestOneCanAskForOthers: whoever may see a user learns what that user may do.
func TestOneCanAskForOthers(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	for path, want := range map[string]bool{"verb=list&kind=vm&user=ada": true, "verb=stop&kind=vm&user=ada": false, "verb=stop&kind=vm": true, "verb=update&kind=role&user=ada": false} {
		var may api.Permission
		if s.want(200, "GET", "/v1/can-i?"+path, "").into(t, &may); may.Allowed != want {
			t.Errorf("%s: got %+v", path, may)
		}
	}
	s.want(404, "GET", "/v1/can-i?verb=stop&kind=vm&user=nobody", "")
	s.want(403, "GET", "/v1/can-i?verb=stop&kind=vm&user=ada", "", "Authorization", s.signIn(t, adasPassword)) // a viewer sees no users
}

func TestRolesOfOnesOwnCountAtOnceAndDenyWins(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	s.want(201, "PUT", "/v1/roles/base", `{"inherits":["viewer"],"rules":[{"verbs":["update","create"],"kinds":["network"]}]}`)
	s.want(201, "PUT", "/v1/roles/shift", `{"inherits":["base"]}`)
	send := s.as("ci", `"role":"shift"`)
	send(200, "GET", "/v1/vms/web", "")
	send(201, "PUT", "/v1/networks/a", networkBody)
	send(403, "POST", "/v1/vms/web/stop", "")
	p := send(200, "GET", "/v1/can-i?verb=create&kind=network", "")
	var may api.Permission
	if p.into(t, &may); !may.Allowed || may.Rule != "base-0" {
		t.Errorf("got %+v", may)
	}
	tag := s.want(200, "GET", "/v1/roles/base", "").header.Get("ETag")
	s.want(200, "PUT", "/v1/roles/base", `{"inherits":["viewer"],"rules":[{"verbs":["update","create"],"kinds":["network"]},{"effect":"deny","verbs":["*"],"kinds":["*"],"names":["b*"]}]}`, "If-Match", tag)
	send(404, "PUT", "/v1/networks/b", networkBody) // what one may not even read does not exist
	send(201, "PUT", "/v1/networks/c", networkBody)
	s.want(409, "DELETE", "/v1/roles/base", "", "If-Match", "*")
	s.want(409, "DELETE", "/v1/roles/shift", "", "If-Match", "*")
	s.want(204, "DELETE", "/v1/api_keys/ci", "")
	s.want(204, "DELETE", "/v1/roles/shift", "", "If-Match", "*")
}

func TestBadRolesAreRefused(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/roles/a", `{}`)
	s.want(201, "PUT", "/v1/roles/b", `{"inherits":["a"]}`)
	for path, body := range map[string]string{
		"/v1/roles/admin":  `{}`,
		"/v1/roles/self":   `{"inherits":["self"]}`,
		"/v1/roles/gone":   `{"inherits":["nobody"]}`,
		"/v1/roles/verbs":  `{"rules":[{"kinds":["vm"]}]}`,
		"/v1/roles/kinds":  `{"rules":[{"verbs":["read"],"kinds":["VM"]}]}`,
		"/v1/roles/effect": `{"rules":[{"effect":"maybe","verbs":["read"],"kinds":["vm"]}]}`,
		"/v1/roles/names":  `{"rules":[{"verbs":["read"],"kinds":["vm"],"names":["a*b"]}]}`,
		"/v1/roles/net":    `{"rules":[{"verbs":["read"],"kinds":["vm"],"addresses":["10.0.0.1/8"]}]}`,
		"/v1/roles/factor": `{"rules":[{"verbs":["read"],"kinds":["vm"],"second_factor":"perhaps"}]}`,
	} {
		s.want(400, "PUT", path, body)
	}
	tag := s.want(200, "GET", "/v1/roles/a", "").header.Get("ETag")
	if p := s.want(400, "PUT", "/v1/roles/a", `{"inherits":["b"]}`, "If-Match", tag).problem(t); !strings.Contains(p.Message, "[a b a]") {
		t.Errorf("a circle: got %q", p.Message)
	}
	rules := strings.Repeat(`{"verbs":["read"],"kinds":["vm"]},`, api.RoleRulesMax) + `{"verbs":["read"],"kinds":["vm"]}`
	s.want(400, "PUT", "/v1/roles/many", `{"rules":[`+rules+`]}`)
}

// TestAMisspeltWordInARoleIsRefused, in plans and in sets too: a rule with it would
// deny nothing.
func TestAMisspeltWordInARoleIsRefused(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	const verb, kind = `{"name":"keep","rules":[{"effect":"deny","verbs":["delte"],"kinds":["vm"]}]}`, `{"name":"keep","rules":[{"effect":"deny","verbs":["*"],"kinds":["vm","volumes"]}]}`
	for path, method := range map[string]string{"/v1/roles": "POST", "/v1/roles?plan=true": "POST", "/v1/roles/keep": "PUT"} {
		if p := s.want(400, method, path, verb).problem(t); p.Field != "rules[0].verbs" || !strings.Contains(p.Message, `did you mean "delete"?`) {
			t.Errorf("%s: got %+v", path, p)
		}
		if p := s.want(400, method, path, kind).problem(t); p.Field != "rules[0].kinds" || !strings.Contains(p.Message, `did you mean "volume"?`) {
			t.Errorf("%s: got %+v", path, p)
		}
	}
	s.want(400, "POST", "/v1/apply", `{"operations":[{"op":"role.put","body":`+verb+`}]}`)
	// One that a newer version stored, or a former one, stays what it is.
	old := api.Role{Meta: api.Meta{Name: "old"}, Rules: []api.RoleRule{{Verbs: []string{"frobnicate"}, Kinds: []string{"vm"}}}}
	entry, err := fsm.Roles.Put(&old)
	if err != nil {
		t.Fatal(err)
	}
	s.do(entry)
	s.want(200, "GET", "/v1/roles/old", "")
}

func TestNobodyRaisesTheirOwnRole(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/roles/keeper", `{"rules":[{"verbs":["*"],"kinds":["*"]}]}`)
	send := s.as("keeper", `"role":"keeper"`)
	send(403, "PUT", "/v1/roles/keeper", `{"inherits":["admin"]}`, "If-Match", "*")
	send(403, "POST", "/v1/apply", `{"operations":[{"op":"role.put","body":{"name":"mine","inherits":["admin"]}}]}`)
	send(403, "POST", "/v1/api_keys", `{"name":"mine","role":"admin"}`)
	send(201, "POST", "/v1/api_keys", `{"name":"mine","role":"keeper"}`)
	send(403, "DELETE", "/v1/api_keys/root", "")
	send(403, "POST", "/v1/api_keys/root/rotate", "")
	var may api.Permission
	if send(200, "GET", "/v1/can-i?verb=update&kind=role", "").into(t, &may); may.Allowed {
		t.Errorf("got %+v", may)
	}
	local := s.as("local", `"role":"keeper","tenants":["shop"]`)
	local(201, "POST", "/v1/api_keys", `{"name":"wide","role":"keeper"}`)
	if made := fsm.APIKeys.Get(s.f.Read(), "wide"); !slices.Equal(made.Tenants, []string{"shop"}) {
		t.Errorf("a key made in shop acts in %v", made.Tenants)
	}
	s.want(409, "DELETE", "/v1/api_keys/root", "")
}

func TestAKeyWorksWhereAndWhenItShould(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	far := s.as("far", `"role":"viewer","addresses":["203.0.113.0/24"]`)
	far(403, "GET", "/v1/vms", "")
	near := s.as("near", `"role":"viewer","addresses":["203.0.113.0/24","127.0.0.0/8"]`)
	if near(200, "GET", "/v1/vms", "").header.Get("X-Debvisor-Key-Expires") != "" {
		t.Error("a key with 90 days to live warns")
	}
	soon := s.as("soon", fmt.Sprintf(`"role":"viewer","expires":%q`, time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339)))
	if soon(200, "GET", "/v1/vms", "").header.Get("X-Debvisor-Key-Expires") == "" {
		t.Error("a key with a day to live does not warn")
	}
	s.want(400, "POST", "/v1/api_keys", `{"name":"x","role":"viewer","expires":"2001-01-01T00:00:00Z"}`)
	s.want(400, "POST", "/v1/api_keys", `{"name":"x","role":"viewer","tenants":["nowhere"]}`)
	s.want(400, "POST", "/v1/api_keys", `{"name":"x","role":"nobody"}`)
	left := time.Until(fsm.APIKeys.Get(s.f.Read(), "near").Expires)
	if left < api.KeyLife-time.Minute || left > api.KeyLife {
		t.Errorf("a new key lives for %v", left)
	}
}

func TestBothSecretsOfARotatedKeyWorkForAWhile(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	old := s.as("ci", `"role":"viewer"`)
	secretOf := func(body string) string {
		var made api.ShownSecret
		s.want(200, "POST", "/v1/api_keys/ci/rotate", body).into(t, &made)
		return made.Key
	}
	second := secretOf(`{"overlap_seconds":3600}`)
	old(200, "GET", "/v1/vms", "")
	s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+second)
	third := secretOf(`{"overlap_seconds":0}`)
	old(401, "GET", "/v1/vms", "")
	s.want(401, "GET", "/v1/vms", "", "Authorization", "Bearer "+second)
	s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+third)
	secretOf("")
	if k := fsm.APIKeys.Get(s.f.Read(), "ci"); time.Until(k.PreviousExpires) > api.KeyOverlap || k.PreviousHash == "" {
		t.Errorf("got %+v", k)
	}
	s.want(400, "POST", "/v1/api_keys/ci/rotate", `{"overlap_seconds":604801}`)
	s.want(404, "POST", "/v1/api_keys/nobody/rotate", "")
	if body := string(s.want(200, "GET", "/v1/api_keys/ci", "").body); strings.Contains(body, "hash") {
		t.Errorf("a hash is shown: %s", body)
	}
}

// TestEveryRouteAsksTheRoles sends a request to every route of the router with
// a key whose role has no rules: none but those about the caller may answer.
func TestEveryRouteAsksTheRoles(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	s.want(201, "PUT", "/v1/roles/nothing", `{}`)
	var made api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", `{"name":"nobody","role":"nothing"}`).into(t, &made)
	self := []string{"GET /v1/region-names",
		"GET /v1/version", "GET /v1/openapi.json", "GET /v1/can-i", "POST /v1/can-i", "GET /v1/why-denied/{id}", "POST /v1/apply",
		"POST /v1/hcl/{kind}", "GET /v1/kinds/{kind}",
		"GET /v1/session", "POST /v1/session", "POST /v1/session/passages", "DELETE /v1/session", "POST /v1/password", "POST /v1/certificate",
		"GET /v1/cost/findings", "GET /v1/compliance/findings", "GET /v1/owners",
		"GET /v1/preferences", "PUT /v1/preferences", "GET /v1/notifications", "POST /v1/notifications/read",
		"POST /v1/factor", "POST /v1/factor/confirm", "POST /v1/factor/codes", "POST /v1/factor/disable"}
	// Either of two permissions shows a custom metric, so its handler asks the roles.
	self = append(self, "GET /v1/metrics/{name}/history")
	s.want(403, "GET", "/v1/metrics/queue/history", "", "Authorization", "Bearer "+made.Key)
	self = append(self, "GET /v1/conditions", "GET /v1/quorum") // they ask the roles about each object
	s.want(403, "GET", "/v1/conditions", "", "Authorization", "Bearer "+made.Key)
	self = append(self, "GET /v1/dns/status") // the same
	s.want(403, "GET", "/v1/dns/status", "", "Authorization", "Bearer "+made.Key)
	self = append(self, "GET /v1/vulnerabilities") // the same
	s.want(403, "GET", "/v1/vulnerabilities", "", "Authorization", "Bearer "+made.Key)
	self = append(self, "GET /v1/app-status") // it lists only the apps that the key may read
	s.want(403, "GET", "/v1/app-status?tenant=default", "", "Authorization", "Bearer "+made.Key)
	self = append(self, "POST /v1/plan") // each request in it asks the roles
	s.want(403, "POST", "/v1/plan", `{"requests":[{"method":"POST","path":"/v1/vms","body":{"name":"x"}}]}`,
		"Authorization", "Bearer "+made.Key)
	self = append(self, "POST /v1/compare/{kind}") // it returns only the objects that the key may read
	compared := s.want(200, "POST", "/v1/compare/vm", `{"items":[{"tenant":"default","name":"web"}]}`, "Authorization", "Bearer "+made.Key)
	if string(compared.body) != `{"items":[]}` {
		t.Errorf("a role without rights compares %s", compared.body)
	}
	self = append(self, "GET /v1/export") // the same
	s.want(403, "GET", "/v1/export?tenant=default", "", "Authorization", "Bearer "+made.Key)
	asked := 0
	err := s.api.Walk(func(method, path string) {
		right, _ := s.api.Right(method, path)
		switch {
		case open(method, path):
			return
		case right.Scope == authz.ScopeSelf:
			// The query routes ask the roles about each series, and show this key none.
			if !slices.Contains(self, method+" "+path) && !strings.HasPrefix(path, "/v1/prometheus/") && path != "/v1/trends" {
				t.Errorf("%s %s answers any key", method, path)
			}
			return
		}
		asked++
		a := s.call(method, concrete(path), "", "Authorization", "Bearer "+made.Key)
		if a.status != http.StatusForbidden && a.status != http.StatusNotFound {
			t.Errorf("%s %s with a role without rights: got %d %s", method, path, a.status, a.body)
		}
	})
	if err != nil || asked < 30 {
		t.Fatalf("%d routes: %v", asked, err)
	}
}

// TestWhatMayNotHaveANameIsNotMadeByPOST: the body says the name, and the rules speak of it.
func TestWhatMayNotHaveANameIsNotMadeByPOST(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	const rules = `"inherits":["viewer"],"rules":[{"verbs":["create"],"kinds":["network","api_key"]},{"effect":"deny","verbs":["*"],"kinds":["*"],"names":["b*"]}]`
	s.want(201, "PUT", "/v1/roles/maker", `{`+rules+`}`)
	s.want(201, "PUT", "/v1/roles/maker-of-shop", `{"tenants":["shop"],`+rules+`}`)
	for role, key := range map[string]string{"maker": `"role":"maker"`, "maker-of-shop": `"role":"maker-of-shop","tenants":["shop"]`} {
		send := s.as("of-"+role, key)
		const networks = "/v1/networks?tenant=shop"
		send(404, "POST", networks, `{"name":"b","driver":"isolated"}`)
		send(404, "POST", networks+"&plan=true", `{"name":"b","driver":"isolated"}`)
		send(201, "POST", networks, `{"name":"own-`+role+`","driver":"isolated"}`)
		send(403, "POST", "/v1/api_keys", `{"name":"b-`+role+`","role":"`+role+`"}`)
		send(201, "POST", "/v1/api_keys", `{"name":"own-`+role+`","role":"`+role+`"}`)
	}
}
