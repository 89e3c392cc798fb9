package httpd_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAStopOfARunningGuestIsATaskThatForcesOnlyOnRequest(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	_ = s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.runOn("default/web")
	for body, forces := range map[string]bool{"": false, `{"grace_ns":5000000000}`: false, `{"no_force":false}`: true} {
		for _, verb := range []string{"stop", "restart"} {
			var act api.Action
			if s.want(200, "POST", "/v1/vms/web/"+verb, body).into(t, &act); act.Task == nil || !act.VM.On() {
				t.Fatalf("%s %s: %+v", verb, body, act)
			}
			if options, _ := fsm.ShutdownOf(s.f.Read(), act.Task); options.Force || options.ForcesAfterTimeout() != forces {
				t.Errorf("%s %s has the arguments %s", verb, body, act.Task.Args)
			}
		}
	}
	var act api.Action
	if s.want(200, "POST", "/v1/vms/web/stop", `{"force":true,"no_force":false}`).into(t, &act); act.Task.Verb != api.TaskStop {
		t.Errorf("a force stop is %+v", act.Task)
	}
}
