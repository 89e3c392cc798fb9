package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// StartRefusal says why a VM may not start, because another region, its standby or a node may have newer disks; nil: it may.
func StartRefusal(r Reader, vm *api.VM) *api.Error {
	if err := planStartRefusal(r, vm); err != nil {
		return err
	}
	if err := DisksOutdated(r, vm); err != nil {
		return err
	}
	return unconfirmedCopy(r, vm)
}

// planStartRefusal says why this region may not start a VM of a recovery plan; nil: it may, or the VM belongs to no plan.
func planStartRefusal(r Reader, vm *api.VM) *api.Error {
	rep := ReplicationOf(r, vm.ID)
	if rep == nil {
		return nil
	}
	err := frozenPlan(r, rep)
	if err == nil && len(rep.Awaited) > 0 {
		err = api.Errorf(api.CodeConflict, "waits until region %s confirms that this region still owns recovery plan %s",
			RegionName(r, rep.Awaited[0]), rep.Name).Do("if you are sure that no other region runs it: debvisor failover keep %s", rep.Name)
	}
	if err != nil {
		return err.On(api.KindVM, keyOf(&vm.Meta))
	}
	return nil
}

// frozenPlan says why the VMs of a plan cannot be changed; nil: they can.
func frozenPlan(r Reader, rep *api.Replication) *api.Error {
	switch run := FailoverOf(r, rep); {
	case rep.Role != api.RoleOwner:
		return api.Errorf(api.CodeConflict, "has failed over to region %s", rep.OwnerRegion).
			Do("bring it back with: debvisor failover back %s", rep.Name)
	case run.Running() && run.Mode != api.FailoverTest && run.Phase != api.PhaseSync && run.Phase != api.PhaseStart &&
		run.Phase != api.PhaseHook:
		return busyPlan(rep)
	}
	return nil
}

// checkHeld refuses an entry that touches standby volumes, or VMs that this region has given up or is handing over. Controllers
// and agents may do anything but power such a VM on.
func checkHeld(tx *Tx, byUser bool) *api.Error {
	if Replications.Len(tx) == 0 || tx.failingOver {
		return nil
	}
	for _, c := range tx.changes {
		var err *api.Error
		switch before, after := sides[api.VM](c); {
		case !byUser:
			if before != nil && after != nil && after.On() && !before.On() && ReplicationOf(tx, after.ID) != nil {
				err = frozenPlan(tx, ReplicationOf(tx, after.ID))
			}
		case c.kind == api.KindVM:
			err = checkHeldVM(tx, before, after)
		case c.kind == api.KindVolume:
			before, after := sides[api.Volume](c)
			err = checkHeldVolume(tx, before, after)
		case c.kind == api.KindTask:
			if before, t := sides[api.Task](c); before == nil && t != nil {
				err = checkHeldTask(tx, t)
			}
		}
		if err != nil {
			return err.OnMissing(c.kind, c.key)
		}
	}
	return nil
}

func reservedBy(r Reader, s *api.Standby) *api.Error {
	rep := Replications.Get(r, s.Plan)
	if w := rep.WaitingFor(s.Name); w != nil {
		return waitsForRetry(rep, w.Name)
	}
	return api.Errorf(api.CodeConflict, "is reserved for vm %s, which runs in region %s", s.VM, rep.OwnerRegion).
		Do("fail over with: debvisor failover execute %s", rep.Name).Naming(api.KindVM, s.VM)
}

func checkHeldVM(tx *Tx, before, after *api.VM) *api.Error {
	if after == nil {
		if before == nil {
			return nil
		}
		if rep := ReplicationOf(tx, before.ID); rep != nil && rep.Role == api.RoleOwner {
			return frozenPlan(tx, rep)
		}
		return nil
	}
	if before != nil && before.Protected {
		unprotected := *before
		if unprotected.Meta, unprotected.Protected = after.Meta, false; sameJSON(unprotected, after) {
			return nil
		}
	}
	if before == nil {
		if err := checkWaitingName(tx, after); err != nil {
			return err
		}
	}
	held := []*api.Standby{Standbys.Get(tx, after.ID), first(Standbys.By(tx, "vm", keyOf(&after.Meta)))}
	for _, key := range volumesOf(after) {
		held = append(held, first(Standbys.By(tx, "volume", key)))
	}
	if i := slices.IndexFunc(held, func(s *api.Standby) bool { return s != nil }); i >= 0 {
		return reservedBy(tx, held[i])
	}
	rep := ReplicationOf(tx, after.ID)
	switch {
	case rep == nil:
		return nil
	case tx.renamed[after.ID] != 0:
		return api.Errorf(api.CodeConflict, "cannot be renamed while it belongs to recovery plan %s", rep.Name).
			Do("remove it from the plan first").Naming(api.KindRecoveryPlan, keyOf(&rep.Meta))
	case rep.Witness != "" && after.HA != api.HALease && before != nil && before.HA == api.HALease:
		return api.Invalid("ha", `must stay "lease" while recovery plan %s is automatic`, rep.Name).
			Naming(api.KindRecoveryPlan, keyOf(&rep.Meta))
	case after.On() && (before == nil || !before.On()):
		return StartRefusal(tx, after)
	}
	return frozenPlan(tx, rep)
}

func checkHeldVolume(tx *Tx, before, after *api.Volume) *api.Error {
	switch {
	case before != nil && after != nil && before.Protected && !after.Protected && before.SizeBytes == after.SizeBytes:
	case before != nil && after != nil && followsRenamedSource(tx, *before, after):
	case before != nil:
		return heldVolume(tx, keyOf(&before.Meta))
	case after != nil && after.Source != "" && readsSource(tx, after):
		return heldVolume(tx, api.Key(after.Tenant, after.Source))
	}
	return nil
}

// followsRenamedSource reports whether a clone only records the new name of its source.
func followsRenamedSource(tx *Tx, before api.Volume, after *api.Volume) bool {
	if before.Source == after.Source || tx.ClusterVersion() < VersionDeclaredForm {
		return false
	}
	before.Source = after.Source
	before.Modified = after.Modified
	before.ModifiedAt = after.ModifiedAt
	return sameJSON(before, after)
}

// readsSource reports whether a new volume gets its data from its source, and not from a backup or the trash.
func readsSource(tx *Tx, v *api.Volume) bool {
	if tx.ClusterVersion() < VersionDeclaredForm {
		return true
	}
	for stored := range Replicas.By(tx, "of_id", v.ID) {
		if stored.Created < tx.Index {
			return false
		}
	}
	return !v.Restored()
}

func heldVolume(tx *Tx, key string) *api.Error {
	if s := first(Standbys.By(tx, "volume", key)); s != nil {
		return reservedBy(tx, s).On(api.KindVolume, key)
	}
	for vm := range VMs.By(tx, "volume", key) {
		if rep := ReplicationOf(tx, vm.ID); rep != nil {
			return frozenPlan(tx, rep)
		}
	}
	return nil
}

func checkHeldTask(tx *Tx, t *api.Task) *api.Error {
	if t.Kind == api.KindVolume {
		return heldVolume(tx, t.Object)
	}
	if vm := VMs.Get(tx, t.Object); t.Kind == api.KindVM && vm != nil && t.Verb != api.TaskBackup && t.Verb != api.TaskStop &&
		t.Verb != api.TaskFence {
		if rep := ReplicationOf(tx, vm.ID); rep != nil && frozenPlan(tx, rep) != nil {
			return frozenPlan(tx, rep).On(api.KindVM, t.Object)
		}
	}
	return nil
}

// pointInUse refuses the deletion of a backup that a plan needs.
func pointInUse(r Reader, b *api.Backup) *api.Error {
	key := keyOf(&b.Meta)
	rep := Replications.Get(r, api.Key(b.Tenant, b.Plan))
	if rep != nil && slices.ContainsFunc(rep.Waiting, func(w api.WaitingVM) bool { return w.Backup == key }) {
		return waitsForRetry(rep, b.VM).On(api.KindBackup, key)
	}
	if rep == nil || first(Standbys.By(r, "backup", key)) == nil && (b.Point == 0 || rep.Point(b.Point) == nil) && !carried(rep, key) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "is a recovery point of plan %s", b.Plan).On(api.KindBackup, key).
		Do("wait until newer points have replaced it, or delete the plan").Naming(api.KindRecoveryPlan, keyOf(&rep.Meta))
}
