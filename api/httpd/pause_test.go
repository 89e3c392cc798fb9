package httpd_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	_ = s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	_ = s.want(409, "POST", "/v1/vms/web/pause", "")
	_ = s.want(404, "POST", "/v1/vms/none/resume", "")
	s.runOn("default/web")
	paused := func() bool {
		return fsm.Instances.Get(s.f.Read(), fsm.VMs.Get(s.f.Read(), "default/web").ID).Pause != nil
	}
	var plan api.Plan
	if s.want(200, "POST", "/v1/vms/web/pause?plan=true", "").into(t, &plan); len(plan.Changes) != 1 || paused() {
		t.Errorf("the plan is %+v, paused: %t", plan, paused())
	}
	viewer := s.as("viewer", `"role":"viewer"`)
	for _, verb := range []string{"pause", "pause", "resume", "resume"} {
		_ = viewer(403, "POST", "/v1/vms/web/"+verb, "")
		var act api.Action
		if s.want(200, "POST", "/v1/vms/web/"+verb, "").into(t, &act); act.VM == nil || paused() != (verb == "pause") {
			t.Errorf("%s answers %+v, paused: %t", verb, act, paused())
		}
	}
	_ = s.want(200, "POST", "/v1/vms/web/stop", `{"force":true}`)
	if p := s.want(409, "POST", "/v1/vms/web/resume", "").problem(t); p.Next != "start it: debvisor vm start web" {
		t.Errorf("the resume of a stopped VM: %+v", p)
	}
}
