package httpd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestTheServerRefusesFiltersThatMatchMoreThanWasWritten(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	const empty = `{"rules":[{"users":[],"percent":100}]}`
	s.want(400, "PUT", "/v1/flags/f", empty)
	s.want(201, "PUT", "/v1/flags/f", `{"rules":[{"users":["ada"],"percent":100}]}`)
	s.want(400, "PATCH", "/v1/flags/f", empty)
	s.want(201, "PUT", "/v1/alert_rules/a", `{"metric":"vm_cpu_percent","above":1,"vms":{"env":"prod"}}`)
	s.want(400, "PATCH", "/v1/alert_rules/a", `{"vms":{"env":null}}`)
	s.want(200, "PATCH", "/v1/alert_rules/a", `{"vms":null}`)
	s.want(400, "GET", "/v1/vms?label=env=", "")
	s.want(400, "GET", "/v1/events?label=env=", "")
}

func TestAnEmptyFilterGrantsNothing(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"admin","tenants":["default"],"addresses":["192.0.2.0/24"]}`)
	for _, c := range []struct{ route, body, field string }{
		{"PUT /v1/users/u", `{"roles":["admin"],"tenants":[]}`, "tenants"},
		{"PUT /v1/users/u", `{"roles":["admin"],"addresses":[]}`, "addresses"},
		{"PUT /v1/roles/r", `{"inherits":["viewer"],"tenants":[]}`, "tenants"},
		{"PUT /v1/roles/r", `{"rules":[{"verbs":["read"],"kinds":["vm"],"windows":[]}]}`, "rules[0].windows"},
		{"PUT /v1/firewalls/f", `{"rules":[{"direction":"ingress","protocol":"tcp","ports":[]}]}`, "rules[0].ports"},
		{"PUT /v1/vms/v", `{"cpus":1,"memory_bytes":134217728,"placement":{"nodes":{}}}`, "placement.nodes"},
		{"POST /v1/api_keys", `{"name":"k","role":"admin","tenants":[]}`, "tenants"},
		{"POST /v1/api_keys", `{"name":"k","role":"admin","addresses":[]}`, "addresses"},
		{"PUT /v1/api_keys/ci", `{"tenants":[]}`, "tenants"},
		{"PUT /v1/api_keys/ci", `{"addresses":[]}`, "addresses"},
		{"PUT /v1/api_keys/ci", `{"tenants":["default"],"all_tenants":true}`, "tenants"},
		{"POST /v1/region-invitations", `{"allow":["view"],"tenants":[]}`, "tenants"},
		{"POST /v1/regions", `{"token":"t","allow":["view"],"tenants":[]}`, "tenants"},
	} {
		method, path, _ := strings.Cut(c.route, " ")
		var headers []string
		if path == "/v1/api_keys/ci" {
			headers = s.keyAs("ci")
		}
		var problem struct{ Field string }
		if s.want(400, method, path, c.body, headers...).into(t, &problem); problem.Field != c.field {
			t.Errorf("%s %s: the error names %q, want %q", c.route, c.body, problem.Field, c.field)
		}
	}
	s.want(200, "PUT", "/v1/api_keys/ci", `{"any_address":true}`, s.keyAs("ci")...)
	if k := fsm.APIKeys.Get(s.f.Read(), "ci"); len(k.Addresses) != 0 || len(k.Tenants) != 1 {
		t.Errorf("any_address left the networks %v and the tenants %v", k.Addresses, k.Tenants)
	}
}

func TestAStoredOrRevertedEmptyFilterCountsAsOmitted(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	s.storeUnchecked(api.KindUser, `{"name":"old","roles":["viewer"],"tenants":[]}`)
	old := s.f.Index()
	s.want(200, "PATCH", "/v1/users/old", `{"full_name":"An unrelated edit"}`)
	s.want(200, "PATCH", "/v1/users/old", `{"tenants":["default"]}`)
	s.want(400, "PATCH", "/v1/users/old", `{"tenants":[]}`)
	s.want(200, "POST", "/v1/revert/user/old", fmt.Sprintf(`{"to":%d}`, old))
	if u := fsm.Users.Get(s.f.Read(), "old"); len(u.Tenants) != 0 {
		t.Errorf("the reverted user has the tenants %v", u.Tenants)
	}
}

func TestAnAlertRuleThatIsTooExpensiveIsRefused(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	s.want(409, "PUT", "/v1/alert_rules/a", `{"expr":"max_over_time(sum_over_time(vector(time())[1d:1s])[1d:1s])"}`)
	s.want(201, "PUT", "/v1/alert_rules/a", `{"expr":"max_over_time(sum_over_time(vector(time())[1d:1m])[1d:1m])"}`)
}
