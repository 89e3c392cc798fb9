package httpd_test

import (
	"context"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/internal/service"
)

// fencingOfNode1 is the only host report.
type fencingOfNode1 struct{ report *service.FencingReport }

func (f fencingOfNode1) HostReports(context.Context, *api.ClusterStatus) map[string]service.HostReport {
	return map[string]service.HostReport{"node1": {Fencing: f.report}}
}

func serveFencing(t *testing.T, report *service.FencingReport) *server {
	t.Parallel()
	s := newServer(t, func(c *httpd.Config) { c.Backends = append(c.Backends, fencingOfNode1{report}) })
	s.want(201, "PUT", "/v1/vms/web", `{"cpus":1,"memory_bytes":67108864}`)
	s.runOn("default/web") // node1 registers for that
	return s
}

const (
	setUpHAPath = "/v1/cluster/setup-ha"
	mayEditHA   = `{"verbs":["read","update"],"kinds":["config"]}`
	mayUpdateHA = `{"verbs":["read","drain"],"kinds":["node"]},{"verbs":["execute"],"kinds":["host_command"]}`
)

func TestTheSetupOfHANeedsThePermissionsOfItsSteps(t *testing.T) {
	report := &service.FencingReport{Pending: "use its watchdog"}
	s := serveFencing(t, report)
	s.asRole("settings", `{"rules":[`+mayEditHA+`]}`)(403, "POST", setUpHAPath, `{}`)
	s.asRole("hosts", `{"rules":[`+mayUpdateHA+`]}`)(403, "POST", setUpHAPath, `{}`)
	user := s.asRole("both", `{"rules":[`+mayEditHA+","+mayUpdateHA+`]}`)
	user(400, "POST", setUpHAPath, `{"unmovable":"delete"}`)
	first := user(200, "POST", setUpHAPath, `{}`, "Idempotency-Key", "one-request")
	user(409, "POST", setUpHAPath, `{}`)
	report.Pending = ""
	again := user(200, "POST", setUpHAPath, `{}`, "Idempotency-Key", "one-request")
	if !strings.Contains(string(first.body), api.TaskUpdate) || string(again.body) != string(first.body) {
		t.Errorf("got %s, and then %s", first.body, again.body)
	}
}

func TestAHostWithoutHostCommandsGetsItsCommand(t *testing.T) {
	s := serveFencing(t, &service.FencingReport{Pending: "use its watchdog", Obstacle: "it may not", Command: "debvisor local setup-ha"})
	if plan := s.want(200, "POST", setUpHAPath+"?plan=true", `{}`); !strings.Contains(string(plan.body), "debvisor local setup-ha") {
		t.Errorf("got %s", plan.body)
	}
	mentions(t, s.want(409, "POST", setUpHAPath, `{}`), "skipped: node1")
	if config := s.want(200, "GET", "/v1/config/"+api.ConfigName, ""); strings.Contains(string(config.body), `"peer_leases":false`) {
		t.Errorf("got %s", config.body)
	}
}
