package fsm_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func taskOnDB(name, verb, args string) fsm.Entry {
	return fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: name, Verb: verb, Kind: api.KindVM, Object: "default/db", Args: []byte(args)})
}

func TestAShutdownTaskOutlastsItsGraceAndYieldsToAStart(t *testing.T) {
	t.Parallel()
	east, _ := shopInTheEast(t)
	east.refuses(taskOnDB("bad", api.TaskShutdown, `{"grace_ns":-1}`), "grace_ns")
	east.refuses(taskOnDB("bad", api.TaskRestart, `{"force":true,"no_force":true}`), "force")
	east.do(taskOnDB("long", api.TaskShutdown, `{"grace_ns":7200000000000}`))
	if task := fsm.ActiveShutdown(east.f.Read(), east.db()); task.Deadline.Sub(task.CreatedAt) <= 2*time.Hour {
		t.Errorf("got %+v", task)
	}
	east.do(startDB)
	if task := fsm.ActiveShutdown(east.f.Read(), east.db()); task != nil {
		t.Errorf("after a start: %+v", task)
	}
	east.do(fsm.PowerVM.Entry(fsm.VMPower{Tenant: "default", Name: "db", Power: api.PowerOff}))
	east.refuses(taskOnDB("late", api.TaskShutdown, `{"no_force":true}`), "already set to power off")
}

func TestAFailoverWithoutForceLeavesThePowerOnUntilTheGuestIsOff(t *testing.T) {
	t.Parallel()
	east, _ := shopInTheEast(t)
	begin := func() *api.Task {
		east.do(fsm.BeginFailover.Entry(fsm.FailoverRequest{PlanKey: shop, Mode: api.FailoverGraceful, To: "west",
			Shutdown: api.ShutdownOptions{NoForce: new(true)}}))
		east.do(east.step(""))
		task := fsm.ActiveShutdown(east.f.Read(), east.db())
		if task == nil || !east.db().On() || task.Name != fsm.FailoverShutdownTask(fsm.FailoverOf(east.f.Read(), east.rep()), east.db()) {
			t.Fatalf("power %q, task %+v", east.db().Power, task)
		}
		return task
	}
	begin()
	east.do(east.step("aborted"))
	if fsm.ActiveShutdown(east.f.Read(), east.db()) != nil {
		t.Fatal("the shutdown outlives its failover")
	}
	task := begin()
	east.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: task.Name, Node: "node1", Epoch: 1}))
	east.do(fsm.FinishTask.Entry(fsm.TaskReport{Name: task.Name, Node: "node1", Epoch: 1, Attempt: 1, State: api.TaskDone}))
	if east.db().On() || len(east.rep().Stopped) != 1 {
		t.Errorf("power %q, to be started at the target: %v", east.db().Power, east.rep().Stopped)
	}
}

func TestOnlyNewWindowsVMsGetTenMinutes(t *testing.T) {
	b := newDedicated(t)
	b.must(b.assignWith("new", "node1"))
	for name, want := range map[string]time.Duration{"web": time.Minute, "new": 10 * time.Minute} {
		b.must(b.edit(name, func(v *api.VM) { v.OS = api.OSWindows }))
		v := b.vm(name)
		if got := (api.ShutdownOptions{}).Timeout(v, fsm.Instances.Get(b.f.Read(), v.ID)); got != want {
			t.Errorf("%s gets %v", name, got)
		}
	}
}

func TestOnlyAFailoverThatMayForceDoesSo(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		options api.ShutdownOptions
		forces  bool
	}{{api.ShutdownOptions{NoForce: new(true)}, false}, {api.ShutdownOptions{}, true}, {api.ShutdownOptions{Grace: time.Hour}, true}} {
		east, _ := shopInTheEast(t)
		if fsm.ForcedOff(east.f.Read(), east.db()) {
			t.Fatal("a VM is forced because it is in a plan")
		}
		east.do(fsm.BeginFailover.Entry(fsm.FailoverRequest{PlanKey: shop, Mode: api.FailoverGraceful, To: "west", Shutdown: c.options}))
		east.do(east.step(""))
		view := east.f.Read()
		forces := fsm.ForcedOff(view, east.db())
		if task := fsm.ActiveShutdown(view, east.db()); task != nil {
			options, _ := fsm.ShutdownOf(view, task)
			forces = options.ForcesAfterTimeout()
		}
		if forces != c.forces {
			t.Errorf("%+v forces: %t", c.options, forces)
		}
	}
}
