package agent

import (
	"context"
	"errors"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// leaveClosed gives a VM that is off away once this node takes no VMs any more: it gets
// another one when it is started.
func (a *Agent) leaveClosed(ctx context.Context, s *sight) error {
	node := fsm.Nodes.Get(s.view, a.config.Name)
	if node == nil || !node.Unschedulable || s.vm.Placement.Node == node.Name || s.ask != nil || fsm.StoppedObstacle(s.view, s.vm) != nil {
		return nil
	}
	err := a.yield(ctx, s)
	if api.CodeOf(err) == api.CodeConflict {
		return nil // it changed meanwhile, which brings a new look
	}
	if err == nil {
		return errAgain // its disks may be another node's by now
	}
	return err
}

// yield gives a VM away whose guest does not execute here.
func (a *Agent) yield(ctx context.Context, s *sight) error {
	epoch := a.epoch()
	if epoch == 0 {
		return errUnregistered
	}
	if err := a.ended(ctx, s.id); err != nil {
		return err
	}
	var err error
	a.apart(func() {
		_, err = a.propose(ctx, fsm.YieldInstance.Entry(fsm.InstanceYield{VM: s.id, Gen: s.row.Gen, Node: a.config.Name, Epoch: epoch, Revision: s.vm.Modified}))
	})
	return err
}

// ended makes sure that a guest does not execute, and that none of its writes can still arrive. What was listed before may have
// missed the end of a start whose answer was lost.
func (a *Agent) ended(ctx context.Context, id string) error {
	if err := a.fresh(ctx, id); err != nil {
		return err
	}
	if now, err := a.look(id); err != nil || now.executing() {
		return errors.Join(err, errAgain)
	}
	return drainGuest(ctx, a, id)
}

// atRest is ended for a task, which is tried again: a guest that is being stopped has its turn then.
func (a *Agent) atRest(ctx context.Context, vm *api.VM) error {
	err := a.ended(ctx, vm.ID)
	if errors.Is(err, errAgain) {
		return api.Errorf(api.CodeUnavailable, "has not stopped yet").On(api.KindVM, api.Key(vm.Tenant, vm.Name))
	}
	return err
}

// departingOff is departing for a VM that is off.
func (a *Agent) departingOff(ctx context.Context, view *fsm.View, vm *api.VM) (departing, error) {
	if a.config.Migrator == nil {
		return a.departing(ctx, view, vm) // which says so
	}
	l := departing{offer: offer{Off: true}}
	for _, v := range fsm.LocalVolumes(view, vm) {
		l.offer.Files = append(l.offer.Files, offeredFile{Kind: api.KindVolume, ID: v.ID, Copy: true})
	}
	return l, a.atRest(ctx, vm)
}

// moveStopped hands a VM that is off, and of which nothing has to be copied, to another node.
// The entry that does so ends the task.
func (a *Agent) moveStopped(ctx context.Context, o *operation) error {
	if why := fsm.StoppedObstacle(o.view, o.vm); why != nil {
		return why.Reworded()
	}
	epoch := a.epoch()
	to, err := destination(o)
	if err != nil {
		return err
	}
	if err := a.atRest(ctx, o.vm); err != nil {
		return err
	}
	a.apart(func() {
		_, err = a.propose(ctx, fsm.BeginMigration.Entry(fsm.MigrationBegin{VM: o.id, Gen: o.row.Gen, Node: a.config.Name, Epoch: epoch,
			To: to.Name, ToEpoch: to.Epoch, Task: o.task.Name, Off: true}))
	})
	if code := api.CodeOf(err); code == api.CodeConflict || code == api.CodeNotFound {
		return api.Errorf(api.CodeUnavailable, "%v", err).On(api.KindVM, o.row.VM) // the leader looks at it again
	}
	if err != nil {
		return err
	}
	return errAgain
}
