package fsm

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
)

// checkDrill is the rule of a vm.drill task.
func checkDrill(tx *Tx, t *api.Task) *api.Error {
	vm := VMs.Get(tx, t.Object)
	if err := DrillObstacle(tx, vm); err != nil || !drillsStandby(tx, vm) {
		return err
	}
	return drillStandby(tx, t)
}

func drillsStandby(r Reader, vm *api.VM) bool {
	return LocalStandbys.Get(r, vm.ID) != nil && StandbyUnfit(r, vm) == nil
}

// DrillObstacle says why the loss of a VM's host cannot be rehearsed; nil: it can.
func DrillObstacle(r Reader, vm *api.VM) *api.Error {
	i := Instances.Get(r, vm.ID)
	switch {
	case !vm.On():
		return api.Errorf(api.CodeConflict, "is off").Do("start it first")
	case i == nil || i.Owner == "":
		return api.Errorf(api.CodeConflict, "has no host yet").Do("wait until it runs")
	case i.Migration != nil:
		return api.Errorf(api.CodeConflict, "migrates to %s", i.Migration.To).Do("wait for it")
	case i.Drill != nil:
		return api.Errorf(api.CodeConflict, "is being rehearsed already").Do("follow it: debvisor task show %s", i.Drill.Task)
	case drillsStandby(r, vm):
		return nil
	}
	return FailoverObstacle(r, vm)
}

// InstanceDrill is the body of instance.drill.
type InstanceDrill struct {
	VM      string `json:"vm"` // the VM's ID
	Gen     uint64 `json:"gen"`
	Node    string `json:"node"`
	Epoch   uint64 `json:"epoch"`
	Task    string `json:"task"`
	Attempt int    `json:"attempt,omitzero"` // of the task: after a former one the guest may have been started again; 0: of an older version
}

// DrillInstance takes a VM from its owner as if that were lost. The owner proposes it
// once it has ended the guest, and starts none of it any more.
var DrillInstance = transition("instance.drill", Instances, func(tx *Tx, in InstanceDrill) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	t, err := taskIn(tx, in.Task, api.TaskRunning)
	if err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	if vm == nil || t.Verb != api.TaskDrill || t.Node != in.Node || t.Epoch != in.Epoch || t.Object != api.Key(vm.Tenant, vm.Name) || t.Cancel || in.Attempt != 0 && in.Attempt != t.Attempt {
		return nil, api.Errorf(api.CodeConflict, "is not what task %s is to rehearse", in.Task).On(api.KindInstance, in.VM)
	}
	if err := DrillObstacle(tx, vm); err != nil {
		return nil, err.On(api.KindInstance, in.VM)
	}
	drill := api.Drill{Task: t.Name, From: in.Node, Since: tx.Time}
	t.Drill, t.Percent = &drill, 50
	t.Step = tx.worded("the guest is gone from "+in.Node+": the VM gets another host", "stopped on "+in.Node+"; waiting for another node")
	Tasks.put(tx, *t)
	i := ownerless(*have, "its host "+in.Node+tx.worded(" counts as lost, for a drill", " is treated as lost for a failover drill"))
	i.Recovery, i.Drill = &api.Recovery{From: in.Node, FromEpoch: in.Epoch, Since: tx.Time}, &drill
	return Instances.put(tx, i), nil
}).forAgents()

// endDrill records what a drill came to, once the VM runs again.
func endDrill(tx *Tx, i *api.Instance) {
	if i.Drill == nil || i.State != api.InstanceRunning {
		return
	}
	drill := *i.Drill
	drill.To, drill.Took, i.Drill = i.Owner, max(tx.Time.Sub(drill.Since), 1), nil
	have := Tasks.Get(tx, drill.Task)
	if have == nil || have.Ended() {
		return
	}
	t, state := *have, api.TaskDone
	step := tx.worded("runs on %s, %v after it was gone from %s", "running on %s, %v after it stopped on %s")
	t.Drill, t.Step = &drill, fmt.Sprintf(step, drill.To, drill.Took.Round(time.Millisecond), drill.From)
	if drill.To == drill.From {
		state, t.Error = api.TaskFailed, api.Errorf(api.CodeConflict, "no other node took it: it was started again on %s", drill.From).On(t.Kind, t.Object).Do("see where there was no room: debvisor simulate --kill %s", drill.From)
	}
	endTask(tx, &t, state)
	Tasks.put(tx, t)
}
