package agent

import (
	"context"
	"errors"
	"slices"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/lease"
)

// settleGuard applies a change to or from lease-based HA before a guest starts. It returns errAgain after a change.
func (a *Agent) settleGuard(ctx context.Context, s *sight) error {
	if s.executing() {
		return nil
	}
	one, known := a.records.find(s.id)
	if one.Leased && !guardedRow(s.row) && !a.isSynced() {
		return &leaselessError{*errNotSynced}
	}
	node := fsm.Nodes.Get(s.view, a.config.Name)
	if s.view.ClusterVersion() < fsm.VersionGuardAtStart || node == nil || fsm.NextGuard(node, s.vm, s.row) == s.row.Guard {
		return nil
	}
	if err := a.confirmNoGuest(ctx, s); err != nil {
		return err
	}
	if !known {
		one.Gen = s.row.Gen
	}
	one.Leased = true
	if err := a.records.put(s.id, one); err != nil {
		return err
	}
	change := fsm.InstanceGuard{VM: s.id, Gen: s.row.Gen, Node: node.Name, Epoch: a.epoch(),
		VMRevision: s.vm.Modified, NodeRevision: node.Modified}
	var err error
	a.apart(func() { _, err = a.propose(ctx, fsm.GuardInstance.Entry(change)) })
	if err != nil {
		return &leaselessError{waitingError{"waiting for the cluster to apply its HA mode: " + printable(err.Error())}}
	}
	return errAgain
}

// confirmNoGuest makes sure that neither the hypervisor nor the supervisor has a guest of the VM. The supervisor would take a new
// guest of the same generation for the one that it guards.
func (a *Agent) confirmNoGuest(ctx context.Context, s *sight) error {
	if err := a.fresh(ctx, s.id); err != nil {
		return err
	}
	if now, err := a.look(s.id); err != nil || now.executing() {
		return errors.Join(err, errAgain)
	}
	if _, err := a.stop(ctx, s.id, 0); err != nil { // a start that has timed out may still be in progress
		return err
	}
	if a.config.Supervisor == nil {
		return nil
	}
	status, ok := a.config.Supervisor.Status()
	if !ok || slices.ContainsFunc(guards(status), func(g lease.Guard) bool { return g.VM == s.id }) {
		return &leaselessError{waitingError{"waiting for the supervisor to apply its HA mode"}}
	}
	return nil
}
