package agent

import (
	"context"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// drill carries out api.TaskDrill: the guest is ended without a warning, and the VM given
// away as if this host were lost. The log ends the task, when the VM runs elsewhere.
func (a *Agent) drill(ctx context.Context, o *operation) error {
	if err := fsm.DrillObstacle(o.view, o.vm); err != nil {
		return err.Reworded()
	}
	if o.executing() {
		if _, refusal := checkNextStart(ctx, a, *o.sight); refusal != nil {
			return refusal
		}
		o.step(ctx, 10, "force stopping the VM")
		if _, err := a.stop(ctx, o.id, 0); err != nil {
			return err
		}
		return a.settle(ctx, o.id)
	}
	if err := a.ended(ctx, o.id); err != nil {
		return err
	}
	var err error
	a.apart(func() { err = a.firmware.Flush(ctx, o.vm, o.row) })
	if err != nil {
		return err
	}
	a.apart(func() {
		_, err = a.propose(ctx, fsm.DrillInstance.Entry(fsm.InstanceDrill{VM: o.id, Gen: o.row.Gen, Node: o.task.Node, Epoch: o.task.Epoch, Task: o.task.Name, Attempt: o.task.Attempt}))
	})
	if err != nil {
		return err
	}
	return errAgain
}

// drilled reports whether a drill has done here what it had to.
func drilled(t *api.Task) bool { return t.Drill != nil }
