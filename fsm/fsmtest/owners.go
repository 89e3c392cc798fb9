package fsmtest

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// CheckOwners finds instances that an operation took from their owners although
// they may still run there: that is for those that are under a guard, and for
// what an operator says of a machine.
func CheckOwners(before, after *fsm.View, op string) error {
	for was := range fsm.Instances.All(before) {
		if was.Owner == "" {
			continue
		}
		i := fsm.Instances.Get(after, was.Name)
		if i != nil && i.Owner == was.Owner && i.Gen == was.Gen {
			continue
		}
		restored := (op == fsm.RestoreTrash.Op() || op == fsm.RevertVM.Op()) &&
			len(slices.Collect(fsm.VMs.By(before, "id_of", was.Name))) == 0
		if restored && i != nil && (i.Owner == was.Owner || was.Guard == api.HAStorage && unfenced(i)) {
			continue // its owner ends the old guest, or its storage fences the owner
		}
		if i == nil && was.Migration != nil && was.Migration.Unfenced && !confirms(op) {
			return fmt.Errorf("%s forgot %s, and the storage has not shut %s out", op, was.Name, was.Owner)
		}
		if op == fsm.PromoteStandby.Op() && !fsm.VMOfStandby(before, fsm.LocalStandbys.Get(before, was.Name)).On() {
			continue // its owner has stopped it
		}
		if (op == fsm.AdoptDisks.Op() || op == fsm.AdoptVolume.Op()) && !was.Executing() {
			continue // its owner has reported that no guest runs
		}
		if op == fsm.RestoreBackup.Op() && i != nil && (i.Owner == was.Owner || !was.Executing()) {
			continue // its owner ends the old guest, or has reported that none runs
		}
		if !mayLose(was, op) {
			return fmt.Errorf("%s took %s from %s at gen %d: guard %q, migration %+v", op, was.Name, was.Owner, was.Gen, was.Guard, was.Migration)
		}
		if i != nil && i.Owner == "" && was.Migration != nil && was.Migration.Unfenced && !confirms(op) && !unfenced(i) {
			return fmt.Errorf("%s gave the migration of %s up, and nothing waits for the storage to shut %s out", op, was.Name, was.Owner)
		}
		if i != nil && i.Owner == "" && was.Guard == api.HAStorage && was.Migration == nil && !ended(op) && !unfenced(i) {
			return fmt.Errorf("%s took %s from %s, and nothing waits for the storage to shut it out", op, was.Name, was.Owner)
		}
	}
	for i := range fsm.Instances.All(after) {
		was := fsm.Instances.Get(before, i.Name)
		if i.Owner != "" && was != nil && unfenced(was) {
			return fmt.Errorf("%s gave %s to %s before the storage shut %s out", op, i.Name, i.Owner, was.Recovery.From)
		}
	}
	return nil
}

// CheckDisks finds disks that a VM lost, and that are free although its guest may still write
// to them.
func CheckDisks(before, after *fsm.View) error {
	for was := range fsm.Instances.All(before) {
		i := fsm.Instances.Get(after, was.Name)
		if i == nil || i.Owner == "" || i.Gen != was.Gen {
			continue
		}
		had := disksOf(before, was.Name, (*api.Pool).SeenByAll)
		for _, has := range disksOf(after, was.Name, anyPool) { // a disk may move to another pool while its guest writes
			had = slices.DeleteFunc(had, func(id string) bool { return id == has })
		}
		for _, id := range had {
			if exists(after, id) && !slices.ContainsFunc(i.LeftOpen, func(l api.LeftOpen) bool { return l.Volume == id }) {
				return fmt.Errorf("instance %s on %s lost the volume %s, which is free", i.Name, i.Owner, id)
			}
		}
	}
	return nil
}

func exists(view *fsm.View, volume string) bool {
	for range fsm.Volumes.By(view, "id_of", volume) {
		return true
	}
	return false
}

func anyPool(*api.Pool) bool { return true }

// disksOf is the IDs of the volumes of a VM that lie in such pools.
func disksOf(view *fsm.View, id string, in func(*api.Pool) bool) (out []string) {
	for vm := range fsm.VMs.By(view, "id_of", id) {
		for _, d := range vm.Disks {
			if v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)); v != nil && in(fsm.Pools.Get(view, v.Pool)) {
				out = append(out, v.ID)
			}
		}
	}
	return out
}

// checkLeftOpen: what a guest may still write to is no other VM's.
func checkLeftOpen(view *fsm.View) error {
	for i := range fsm.Instances.All(view) {
		if i.Owner == "" && !unfenced(i) {
			continue
		}
		for _, l := range i.LeftOpen {
			for v := range fsm.Volumes.By(view, "id_of", l.Volume) {
				for vm := range fsm.VMs.By(view, "volume", api.Key(v.Tenant, v.Name)) {
					return fmt.Errorf("instance %s on %q may write to volume %s of vm %s", i.Name, i.Owner, v.Name, vm.Name)
				}
			}
		}
	}
	return nil
}

func unfenced(i *api.Instance) bool { return i.Recovery != nil && i.Recovery.Unfenced }

// confirms reports whether an operator says that a machine is off.
func confirms(op string) bool {
	return op == fsm.ConfirmOffNode.Op() || op == fsm.RehomeCluster.Op()
}

// ended reports whether the guest is known to be gone from its owner after the operation: that
// one says so, or an operator.
func ended(op string) bool {
	return confirms(op) || op == fsm.YieldInstance.Op() || op == fsm.BeginMigration.Op() || op == fsm.DrillInstance.Op() || op == fsm.ReleaseNode.Op()
}

// mayLose reports whether the operation may take an instance from its owner.
func mayLose(i *api.Instance, op string) bool {
	switch op {
	case fsm.ExpireNode.Op(), fsm.ReleaseNode.Op():
		return i.Migration == nil && i.Guard != "" || i.Migration != nil && i.Migration.FromOff
	case fsm.RegisterNode.Op():
		return i.Migration == nil && i.Guard != "" || i.Migration != nil && i.Migration.FromOff && i.Migration.Guard == api.HALease
	case fsm.AbortMigration.Op(), fsm.RemoveNode.Op():
		return i.Migration != nil && i.Migration.FromOff
	case fsm.CommitMigration.Op():
		return i.Migration != nil && !i.Migration.FromOff
	case fsm.ForgetInstance.Op():
		return i.Migration == nil
	case fsm.YieldInstance.Op():
		return i.Migration == nil && (i.GivenUp != nil || i.State == api.InstanceStopped)
	case fsm.BeginMigration.Op():
		return i.Migration == nil && i.State == api.InstanceStopped
	case fsm.DrillInstance.Op():
		return i.Migration == nil
	}
	return confirms(op)
}
