package httpd_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// moving is a server with the VM web on node1, for which placement says what
// the test wants.
func moving(t *testing.T) (s *server, says func(api.Decision)) {
	t.Helper()
	var decision atomic.Pointer[api.Decision]
	decision.Store(&api.Decision{Node: "node2", Summary: "node2 takes it"})
	s = newServer(t, func(c *httpd.Config) {
		c.Moves = func(_ *fsm.View, vm *api.VM, args api.MigrateArgs) api.Decision {
			if vm.Name != "web" || args.Node == "" && args.CopyStorage {
				t.Errorf("placement was asked about %s with %+v", vm.Name, args)
			}
			return *decision.Load()
		}
	})
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	s.runOn("default/web")
	return s, func(d api.Decision) { decision.Store(&d) }
}

func TestAPlannedMigrationSaysWhereToAndChangesNothing(t *testing.T) {
	t.Parallel()
	s, _ := moving(t)
	before := s.f.Index()
	var plan api.Plan
	s.want(200, "POST", "/v1/vms/web/migrate?plan=true", "").into(t, &plan)
	if len(plan.Placements) != 1 || plan.Placements[0].VM != "default/web" || plan.Placements[0].Decision.Node != "node2" {
		t.Errorf("the plan is %+v", plan)
	}
	if len(plan.Changes) != 1 || plan.Changes[0].Kind != api.KindTask || s.f.Index() != before {
		t.Errorf("it changes %+v, and the state went from %d to %d", plan.Changes, before, s.f.Index())
	}
}

func TestAMigrationIsATaskWithItsArguments(t *testing.T) {
	t.Parallel()
	s, _ := moving(t)
	var action api.Action
	s.want(200, "POST", "/v1/vms/web/migrate", `{"bandwidth_bytes_max":1073741824,"auto_converge":true}`).into(t, &action)
	task := fsm.Tasks.Get(s.f.Read(), action.Task.Name)
	if task == nil || task.Verb != api.TaskMigrate || task.Object != "default/web" {
		t.Fatalf("the task is %+v", task)
	}
	for _, want := range []string{`"bandwidth_bytes_max":1073741824`, `"auto_converge":true`} {
		if !strings.Contains(string(task.Args), want) {
			t.Errorf("%s is missing in %s", want, task.Args)
		}
	}
	if p := s.want(409, "POST", "/v1/vms/web/migrate", "").problem(t); !strings.Contains(p.Detail, task.Name) {
		t.Errorf("a second one: %+v", p)
	}
}

// Everything that keeps a VM from moving is told at once, before anything moves.
func TestARefusedMigrationNamesEveryReason(t *testing.T) {
	t.Parallel()
	s, says := moving(t)
	says(api.Decision{Summary: "none of 2 nodes takes it", Candidates: []api.Candidate{
		{Node: "node2", Reasons: []string{"memory: too little", "CPU model: another one"}}, {Node: "node3", Reasons: []string{"not live"}}}})
	for _, path := range []string{"/v1/vms/web/migrate", "/v1/vms/web/migrate?plan=true"} {
		p := s.want(409, "POST", path, "").problem(t)
		if p.Message != "none of 2 nodes takes it" || p.Kind != api.KindVM || p.Key != "default/web" || p.Next == "" || len(p.Details) != 2 {
			t.Fatalf("%s: %+v", path, p)
		}
		if d := p.Details[0]; d.Kind != api.KindNode || d.Key != "node2" || d.Message != "memory: too little; CPU model: another one" {
			t.Errorf("%s: the first detail is %+v", path, d)
		}
	}
	s.want(200, "POST", "/v1/vms/web/stop", `{"force":true}`)
	p := s.want(409, "POST", "/v1/vms/web/migrate", "").problem(t)
	if !strings.Contains(p.Detail, "is still shutting down on node1") || !strings.Contains(p.Detail, "none of 2 nodes takes it") ||
		len(p.Details) != 3 {
		t.Errorf("an obstacle of the VM and one of placement: %+v", p)
	}
	for task := range fsm.Tasks.All(s.f.Read()) {
		if task.Verb == api.TaskMigrate {
			t.Errorf("a refused migration left %+v", task)
		}
	}
}

func TestAMigrationWithBadArgumentsIsRefused(t *testing.T) {
	t.Parallel()
	s, _ := moving(t)
	s.want(404, "POST", "/v1/vms/none/migrate", "")
	for body, field := range map[string]string{
		`{"downtime_limit_ms":-1}`:   "downtime_limit_ms",
		`{"bandwidth_bytes_max":1}`:  "bandwidth_bytes_max",
		`{"node":"No Such"}`:         "node",
		`{"copy_strage":true}`:       "copy_strage",
		`{"bandwidth_bytes_max":""}`: "bandwidth_bytes_max",
	} {
		if p := s.want(400, "POST", "/v1/vms/web/migrate", body).problem(t); !strings.Contains(p.Detail, field) {
			t.Errorf("%s: %+v", body, p)
		}
	}
	if p := s.want(404, "POST", "/v1/vms/web/migrate", `{"node":"node9"}`).problem(t); p.Kind != api.KindNode || p.Key != "node9" {
		t.Errorf("to a stranger: %+v", p)
	}
	if p := s.want(409, "POST", "/v1/vms/web/migrate", `{"node":"node1"}`).problem(t); !strings.Contains(p.Detail, "already on this node") {
		t.Errorf("to its own node: %+v", p)
	}
}

// TestWhatTheMachinesHaveAgainstAMoveIsToldWithTheRest: devices of the guest, and what only
// the destination knows, come in the same answer as room, networks and snapshots.
func TestWhatTheMachinesHaveAgainstAMoveIsToldWithTheRest(t *testing.T) {
	t.Parallel()
	var to atomic.Value
	s := newServer(t, func(c *httpd.Config) {
		c.Moves = func(_ *fsm.View, _ *api.VM, args api.MigrateArgs) api.Decision {
			if args.CopyStorage {
				return api.Decision{Node: "node2", Summary: "node2 takes it"}
			}
			return api.Decision{Summary: "no other node takes it", Candidates: []api.Candidate{{Node: "node2", Reasons: []string{"memory: too little", "network lan: no bridge"}}}}
		}
		c.MoveEnds = func(_ context.Context, vm *api.VM, nodes []string) (string, []*api.Error) {
			to.Store(strings.Join(nodes, " "))
			return "", []*api.Error{api.Errorf(api.CodeConflict, "it has devices that cannot move: hostdev").On(api.KindVM, api.Key(vm.Tenant, vm.Name)).Do("detach them first")}
		}
	})
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	s.runOn("default/web")
	for _, path := range []string{"/v1/vms/web/migrate", "/v1/vms/web/migrate?plan=true"} {
		p := s.want(409, "POST", path, "").problem(t)
		if len(p.Details) != 2 || p.Details[0].Message != "it has devices that cannot move: hostdev" || p.Details[1].Message != "memory: too little; network lan: no bridge" || to.Load() != "" {
			t.Errorf("%s: got %s of a move to %q", path, p.Detail, to.Load())
		}
		if p := s.want(409, "POST", path, `{"copy_storage":true}`).problem(t); p.Message != "it has devices that cannot move: hostdev" || to.Load() != "node2" {
			t.Errorf("%s: got %s of a move to %q", path, p.Detail, to.Load())
		}
	}
}

// TestAMigrationGoesToAMachineThatTakesTheGuest: one that placement likes better refuses nothing
// but itself, and one that cannot answer now nothing at all.
func TestAMigrationGoesToAMachineThatTakesTheGuest(t *testing.T) {
	t.Parallel()
	s := newServer(t, func(c *httpd.Config) {
		c.Moves = func(*fsm.View, *api.VM, api.MigrateArgs) api.Decision {
			return api.Decision{Node: "node2", Summary: "node2 is best", Candidates: []api.Candidate{{Node: "node2", Fits: true}, {Node: "node3", Fits: true}, {Node: "node4"}}}
		}
		c.MoveEnds = func(_ context.Context, _ *api.VM, to []string) (string, []*api.Error) {
			if !slices.Equal(to, []string{"node2", "node3"}) {
				t.Errorf("the machines of %v are asked, want those that fit", to)
			}
			return "node3", []*api.Error{api.Errorf(api.CodeUnavailable, "does not answer").On(api.KindNode, "node1")}
		}
	})
	s.joined("node3", "00000003-0000-4000-8000-000000000000")
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	s.runOn("default/web")
	var plan api.Plan
	s.want(200, "POST", "/v1/vms/web/migrate?plan=true", "").into(t, &plan)
	if len(plan.Placements) != 1 || plan.Placements[0].Decision.Node != "node3" {
		t.Errorf("the plan is %+v, want node3", plan.Placements)
	}
	var first, again api.Action
	s.want(200, "POST", "/v1/vms/web/migrate", "", "Idempotency-Key", "once").into(t, &first)
	s.want(200, "POST", "/v1/vms/web/migrate", "", "Idempotency-Key", "once").into(t, &again)
	if task := fsm.Tasks.Get(s.f.Read(), first.Task.Name); !strings.Contains(string(task.Args), `"node":"node3"`) || again.Task.Name != first.Task.Name {
		t.Errorf("the task has %s, and a repetition got %s instead of %s", task.Args, again.Task.Name, first.Task.Name)
	}
}

// TestARepeatedRequestForAMigrationGetsTheFirstAnswer, whatever keeps the VM from migrating again
// by then.
func TestARepeatedRequestForAMigrationGetsTheFirstAnswer(t *testing.T) {
	t.Parallel()
	s, _ := moving(t)
	var first, second api.Action
	s.want(200, "POST", "/v1/vms/web/migrate", "", "Idempotency-Key", "once").into(t, &first)
	s.want(200, "POST", "/v1/vms/web/stop", `{"force":true}`)
	s.want(200, "POST", "/v1/vms/web/migrate", "", "Idempotency-Key", "once").into(t, &second)
	if first.Task.Name != second.Task.Name {
		t.Errorf("got tasks %s and %s", first.Task.Name, second.Task.Name)
	}
}
