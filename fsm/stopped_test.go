package fsm_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// newStopped is a VM that is off, on the first of two nodes, and may leave it.
func newStopped(t *testing.T, change func(*api.VM)) *guarded {
	t.Helper()
	g := newGuarded(t, api.HANone, "", "")
	web := *fsm.VMs.Get(g.f.Read(), "default/web")
	if web.Power = api.PowerOff; change != nil {
		change(&web)
	}
	if out := put(g.cluster, fsm.VMs.Put, web); out.Err != nil {
		t.Fatal(out.Err)
	}
	g.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: g.id, Gen: g.row().Gen, Node: "node1", Epoch: 1, State: api.InstanceStopped}))
	return g
}

func (g *guarded) power(power string) {
	g.do(fsm.PowerVM.Entry(fsm.VMPower{Tenant: "default", Name: "web", Power: power}))
}

// TestAVMThatIsOffMovesAtOnce: one entry gives it to its destination, and ends the task. One
// that was started meanwhile stays, and may execute.
func TestAVMThatIsOffMovesAtOnce(t *testing.T) {
	t.Parallel()
	for _, started := range []bool{false, true} {
		g := newStopped(t, nil)
		g.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t1", Verb: api.TaskMigrate, Kind: api.KindVM, Object: "default/web"}))
		g.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "t1", Node: "node1", Epoch: 1, Decision: &api.Decision{Node: "node2", Summary: "it has room"}}))
		if started {
			g.power(api.PowerOn)
		}
		before := g.row().Gen
		err := g.propose(fsm.BeginMigration.Entry(fsm.MigrationBegin{VM: g.id, Gen: before, Node: "node1", Epoch: 1, To: "node2", ToEpoch: 1, Task: "t1", Off: true})).Err
		i, task := g.row(), fsm.Tasks.Get(g.f.Read(), "t1")
		if started {
			if err == nil || i.Owner != "node1" || i.Gen != before {
				t.Errorf("started meanwhile: %v, %+v", err, i)
			}
			continue
		}
		if err != nil || i.Owner != "node2" || i.Gen <= before || i.Migration != nil || task.State != api.TaskDone {
			t.Errorf("got %v, %+v, the task is %+v", err, i, task)
		}
	}
}

// TestAVMThatIsOffIsLetGoOf by the node that has it, as it is now: else the node is not removed.
func TestAVMThatIsOffIsLetGoOf(t *testing.T) {
	t.Parallel()
	g := newStopped(t, nil)
	if err := g.propose(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node1"})).Err; err == nil || !strings.Contains(err.Next, "debvisor node drain node1") {
		t.Errorf("got %v, want to be told of the drain", err)
	}
	yield := func(of uint64) *api.Error {
		return g.propose(fsm.YieldInstance.Entry(fsm.InstanceYield{VM: g.id, Gen: g.row().Gen, Node: "node1", Epoch: 1, Revision: of})).Err
	}
	old := fsm.VMs.Get(g.f.Read(), "default/web").Modified
	g.power(api.PowerOn)
	g.power(api.PowerOff)
	if err := yield(old); err == nil {
		t.Error("a VM that was started and stopped since left its node")
	}
	if err := yield(fsm.VMs.Get(g.f.Read(), "default/web").Modified); err != nil {
		t.Fatal(err)
	}
	if i := g.row(); i.Owner != "" || i.State != api.InstanceStopped {
		t.Errorf("got %+v", i)
	}
}

// TestAVMThatIsOffStaysItsNodesUntilItWasCopied, if that keeps something of it.
func TestAVMThatIsOffStaysItsNodesUntilItWasCopied(t *testing.T) {
	t.Parallel()
	g := newStopped(t, func(v *api.VM) { v.TPM = true })
	gen := g.row().Gen
	g.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t1", Verb: api.TaskMigrate, Kind: api.KindVM, Object: "default/web"}))
	g.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "t1", Node: "node1", Epoch: 1}))
	begin := fsm.BeginMigration.Entry(fsm.MigrationBegin{VM: g.id, Gen: gen, Node: "node1", Epoch: 1, To: "node2", ToEpoch: 1, Task: "t1", Off: true})
	g.do(begin)
	if i := g.row(); i.Owner != "node1" || i.Migration == nil || !i.Migration.Off {
		t.Fatalf("after the beginning: %+v", i)
	}
	for _, e := range []fsm.Entry{begin, fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node1"})} {
		if err := g.propose(e).Err; err == nil || !strings.Contains(err.Message, "migrates from") {
			t.Errorf("%s meanwhile: got %v", e.Op, err)
		}
	}
	g.do(fsm.CommitMigration.Entry(fsm.MigrationCommit{VM: g.id, Gen: gen, Node: "node1", Epoch: 1, To: "node2", ToEpoch: 1}))
	if i := g.row(); i.Owner != "node2" || i.Gen != gen+1 || i.State != api.InstanceStopped || i.Migration != nil {
		t.Errorf("after the commit: %+v", i)
	}
}
