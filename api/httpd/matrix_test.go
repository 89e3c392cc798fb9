package httpd_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// TestRoutesRolesAndTenants asks every route of the router as every built-in role, in
// all tenants, in one and in another, as a role of one tenant that allows everything,
// and as roles that may do everything but make, or but change, something, and compares
// with what the rules say of the right that the route declares.
func TestRoutesRolesAndTenants(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	all := api.Role{Meta: api.Meta{Name: "all-of-shop"}, Tenants: []string{"shop"}, Rules: []api.RoleRule{{Verbs: []string{"*"}, Kinds: []string{"*"}}}}
	s.want(201, "PUT", "/v1/roles/all-of-shop", `{"tenants":["shop"],"rules":[{"verbs":["*"],"kinds":["*"]}]}`)
	made, roles := []*api.Role{&all}, append(api.BuiltInRoles(), all.Name)
	for verb, body := range map[string]string{"create": mayNoMake, "update": mayNoMend} {
		role := api.Role{Meta: api.Meta{Name: "all-but-" + verb}}
		s.want(201, "PUT", "/v1/roles/"+role.Name, body)
		if err := json.Unmarshal([]byte(body), &role); err != nil {
			t.Fatal(err)
		}
		made, roles = append(made, &role), append(roles, role.Name)
	}
	policies, err := authz.Of(made)
	if err != nil {
		t.Fatal(err)
	}
	refused, let := 0, 0
	for _, role := range roles {
		for _, reach := range [][]string{nil, {"default"}, {"shop"}} {
			if !all.ExistsFor(reach) && role == all.Name {
				continue // nobody can have it there
			}
			name, absent := strings.Join(append([]string{role}, reach...), "-"), "nothing"
			if !slices.Contains(api.BuiltInRoles(), role) {
				absent = "not-" + name // the others before may have made "nothing"
			}
			secret, hash := httpd.NewSecret()
			s.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: name, Hash: hash, Role: role, Tenants: reach}))
			key := httpd.FormatKey(name, secret)
			err := s.api.Walk(func(method, path string) {
				right, _ := s.api.Right(method, path)
				if right.Scope == authz.ScopePublic || right.Scope == authz.ScopeSelf {
					return
				}
				neverCreates := path == "/v1/api_keys/{name}" || path == "/v1/secrets/{name}/metadata" || path == "/v1/cluster/certificate" ||
					path == "/v1/secrets/{name}/rotation"
				if method == http.MethodPut && right.Verb == authz.Update && !neverCreates {
					right.Verb = authz.Create // what the request names is not there
				}
				admins := authz.AdminsOnly(right.Verb, right.Kind) || path == "/v1/sessions/sign-out"
				want := mayAsk(policies, path, right, role, reach) && (slices.Contains(api.BuiltInRoles(), role) || !admins)
				if admins && right.Scope == authz.ScopeTenant && len(reach) > 0 {
					want = false // the admin of a tenant is not enough
				}
				if needsHostCommand(right.Kind, method, path) || method+" "+path == "POST /v1/cluster/shutdown" {
					want = want && role == api.RoleAdmin // no other role here may execute host_command
				}
				want = want && (right.Kind != api.KindRegion || method == http.MethodGet || role == api.RoleAdmin)
				if strings.HasSuffix(path, "/rebuild") {
					want = want && mayAsk(policies, path, authz.Right{Verb: authz.Update, Kind: api.KindVM, Scope: right.Scope}, role, reach)
				}
				if strings.HasSuffix(path, "/model") {
					want = want && mayAsk(policies, "/v1/proposals", authz.Right{Verb: authz.Create, Kind: api.KindProposal}, role, reach)
				}
				if strings.HasPrefix(path, "/v1/proposals/{name}") && strings.HasPrefix(role, "all-but-") {
					want = false // the object of a proposal that is gone is unknown, so any deny rule might apply to it
				}
				body := "{}"
				if method == http.MethodPut && right.Kind == api.KindRole && len(reach) > 0 {
					body = `{"tenants":["` + reach[0] + `"]}` // the admin of a tenant may create only its roles
				}
				got := s.matrixAsk(t, key, method, strings.ReplaceAll(path, "{name}", absent), body, right, want)
				switch {
				case want && got != http.StatusForbidden:
					let++
				case !want && (got == http.StatusForbidden || got == http.StatusNotFound):
					refused++
				default:
					t.Errorf("%s %s as %s: got %d, want it let in: %v", method, path, name, got, want)
				}
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	if refused < 500 || let < 500 {
		t.Errorf("%d requests were refused and %d let in", refused, let)
	}
}

// matrixAsk sends a request about nothing that there is. One that may be let in has
// ended before it begins, so that streams end and nothing is changed.
func (s *server) matrixAsk(t *testing.T, key, method, path, body string, right authz.Right, want bool) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if want {
		cancel()
	}
	target := strings.NewReplacer("{kind}", "vm", "{snapshot}", "one", "{id}", "REQUEST",
		"{catalog}", "debvisor", "{app}", "nginx").Replace(path)
	if right.Scope == authz.ScopeTenant {
		target += "?tenant=default"
	}
	r := httptest.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+key)
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	s.api.ServeHTTP(w, r)
	return w.Code
}

// mayAsk is what the rules say: the role counts in the tenants of the key. Of kinds
// whose objects belong to none but act in tenants, a key has its own share.
func mayAsk(policies *authz.Policies, path string, right authz.Right, role string, reach []string) bool {
	if path == "/v1/users/{name}/export" || path == "/v1/users/{name}/forget" || path == "/v1/nodes/{name}/pprof" ||
		path == "/v1/vms/{name}/adopt-disks" || strings.HasPrefix(path, "/v1/unknown-volumes/") ||
		path == "/v1/nodes/{name}/repair-audit-log" || path == "/v1/cluster/confirm-restore" || path == "/v1/nodes/{name}/fence-test" {
		return role == api.RoleAdmin && len(reach) == 0
	}
	q := authz.Request{Principal: "x", Verb: right.Verb, Kind: right.Kind, Time: time.Now()}
	shares := []string{api.KindUser, api.KindRole, api.KindSession, api.KindAPIKey, api.KindFactor, api.KindTask, api.KindInstance, api.KindReplica, authz.KindEvent}
	shared := slices.Contains(shares, right.Kind) && path != "/v1/sessions/sign-out" // which is about everybody
	if shared && len(reach) > 0 {
		q.Tenant = reach[0]
	}
	if strings.Contains(path, "{kind}") {
		q.Kind, q.Tenant = api.KindVM, api.DefaultTenant
	}
	if right.Scope == authz.ScopeTenant {
		q.Tenant = api.DefaultTenant
	}
	if len(reach) == 0 || slices.Contains(reach, q.Tenant) || shared {
		q.Roles = []string{role}
	}
	return policies.Allow(&q).Allowed
}

// needsHostCommand omits the PUT of kinds whose empty body is invalid before its permissions are known.
func needsHostCommand(kind, method, path string) bool {
	verb := path[strings.LastIndex(path, "/")+1:]
	return kind == api.KindHostConfig && (method == http.MethodPut || verb == "promote" || verb == "rollback") ||
		kind == api.KindHostNetwork && (verb == "retry" || verb == "confirm") || kind == api.KindServiceCertificate && verb == "renew"
}
