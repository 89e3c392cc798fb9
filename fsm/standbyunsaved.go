package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// A former owner cannot save a VM whose node is down. That VM stays, powered off and unchangeable, while the others become
// standbys. It follows them if its node returns first, and gives way to a new standby if the new owner sends it first.

// MissingNode is the node without which a VM cannot be saved; empty: there is none, or the cluster is at version 2.
func MissingNode(r Reader, vm *api.VM) string {
	if !partialFailovers(r) {
		return ""
	}
	if i := Instances.Get(r, vm.ID); i != nil && i.KeepsDisks() {
		diskLost := r.ClusterVersion() >= VersionDiskRecovery && GuestOff(r, vm) && UnreachableDisk(r, vm) != ""
		if nodeIsLive(r, i.Owner) && !diskLost {
			return ""
		}
		return i.Owner // none while its storage fences the former one
	}
	for _, key := range volumesOf(vm) {
		v := Volumes.Get(r, key)
		replica := standbyReplica(r, v)
		if replica != nil && (replica.State == api.ReplicaLost || !nodeIsLive(r, replica.Node) && !Pools.Get(r, v.Pool).SeenByAll()) {
			return replica.Node
		}
	}
	return ""
}

// UnconfirmedGuest refuses the arrival of a VM whose former guest may still run on an unreachable node.
func UnconfirmedGuest(r Reader, vmID string) *api.Error {
	i := Instances.Get(r, vmID)
	if i == nil || nodeIsLive(r, i.Owner) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "node %s has not confirmed that the VM is stopped", i.Owner).
		Do("start that node, or if it is off, run in its region: debvisor node confirm-off %s", i.Owner)
}

// setUnsaved reduces the VMs of a former owner to those with these IDs.
func setUnsaved(rep *api.Replication, ids []string) {
	rep.VMs = ids
	rep.Stopped = slices.DeleteFunc(rep.Stopped, func(id string) bool { return !slices.Contains(ids, id) })
	rep.Unsaved = len(ids) > 0
	if !rep.Unsaved {
		rep.VMs = nil
		rep.Stopped = nil
	}
}

// replaceUnsaved makes room for the standby of a VM that the new owner has sent.
func replaceUnsaved(tx *Tx, rep *api.Replication, vmID string) *api.Error {
	i := slices.Index(rep.VMs, vmID)
	if i < 0 || !rep.Unsaved {
		return nil
	}
	setUnsaved(rep, slices.Delete(rep.VMs, i, i+1))
	if vm := first(VMs.By(tx, "id_of", vmID)); vm != nil && vm.Tenant == rep.Tenant {
		return setAsideVM(tx, vm)
	}
	return nil
}

// setAsideVM removes a VM but keeps its volumes, which may have the only copy of some writes. Its instance stays until the
// guest is known to have ended, so the VM cannot arrive again before that.
func setAsideVM(tx *Tx, vm *api.VM) *api.Error {
	if err := dropSnapshots(tx, vm.ID); err != nil {
		return err
	}
	if err := leaveOpen(tx, vm.ID, disksSeenByAll(tx, vm), nil); err != nil {
		return err
	}
	if i := Instances.Get(tx, vm.ID); i != nil && i.Owner == "" {
		Instances.delete(tx, vm.ID)
	}
	VMs.delete(tx, keyOf(&vm.Meta))
	for n, key := range volumesOf(vm) {
		kept := *keepSeparately(tx, Volumes.Get(tx, key))
		if tx.ClusterVersion() >= VersionDiskRecovery { // the failover that stopped the VM was its last change
			kept.SetAside = &api.VolumeSetAside{VMID: vm.ID, VM: vm.Name, Disk: vm.Disks[n].Name,
				Origin: api.SetAsidePromotion, Time: vm.ModifiedAt}
			Volumes.put(tx, kept)
		}
	}
	return nil
}

// releaseUnsaved gives the VMs that were neither saved nor sent back to their users, when their plan returns.
func (a *advance) releaseUnsaved() {
	if !a.rep.Unsaved {
		return
	}
	for _, vm := range PlanVMs(a.tx, a.rep) {
		a.note("vm %s stays off with the disks that it had here, because its node was down and region %s has not sent it", vm.Name, a.run.From)
	}
	setUnsaved(a.rep, nil)
}

// dropStalePin unpins a returning VM from a node that is down, or that no longer has its volumes.
func dropStalePin(r Reader, vm *api.VM, note func(string, ...any)) {
	pin := vm.Placement.Node
	elsewhere := func(key string) bool {
		v := Volumes.Get(r, key)
		replica := standbyReplica(r, v)
		return replica != nil && replica.Node != pin && !Pools.Get(r, v.Pool).SeenByAll()
	}
	if pin != "" && partialFailovers(r) && (!nodeIsLive(r, pin) || slices.ContainsFunc(volumesOf(vm), elsewhere)) {
		note("vm %s is no longer pinned to node %s, which is down or lacks its volumes", vm.Name, pin)
		vm.Placement.Node = ""
	}
}
