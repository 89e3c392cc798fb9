package httpd_test

import "testing"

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
	s.want(201, "PUT", "/v1/users/everywhere", `{"roles":["viewer"],"tenants":[]}`)
	s.want(400, "GET", "/v1/vms?label=env=", "")
	s.want(400, "GET", "/v1/events?label=env=", "")
}

func TestAnAlertRuleThatIsTooExpensiveIsRefused(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	s.want(409, "PUT", "/v1/alert_rules/a", `{"expr":"max_over_time(sum_over_time(vector(time())[1d:1s])[1d:1s])"}`)
	s.want(201, "PUT", "/v1/alert_rules/a", `{"expr":"max_over_time(sum_over_time(vector(time())[1d:1m])[1d:1m])"}`)
}
