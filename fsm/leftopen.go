package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// disksSeenByAll is the IDs of the volumes of a VM that other nodes see; nil of no VM.
func disksSeenByAll(r Reader, vm *api.VM) (ids []string) {
	if vm == nil {
		return nil
	}
	for _, d := range vm.Disks {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		if v == nil {
			continue // it was made for the VM, and went with it
		}
		if pool := Pools.Get(r, v.Pool); pool != nil && pool.SeenByAll() {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// leaveOpen notes which of the disks that a VM had it loses, all of them if after is nil, as
// long as its guest may write to them: its node may be cut off, and has not heard of it. Only
// disks that other nodes see are noted, for any other is used where that guest is.
func leaveOpen(tx *Tx, vm string, had []string, after *api.VM) *api.Error {
	have := Instances.Get(tx, vm)
	if have == nil || have.Owner == "" {
		return nil
	}
	var left []api.LeftOpen
	for _, l := range have.LeftOpen {
		if after == nil || !hasDisk(tx, after, l.Volume) {
			left = append(left, l)
		}
	}
	for _, id := range had {
		if after == nil || !hasDisk(tx, after, id) {
			left = append(left, api.LeftOpen{Volume: id, Since: tx.Index})
		}
	}
	if len(left) > api.LeftOpenMax {
		return api.Errorf(api.CodeLimit, "its guest has yet to let go of %d disks", len(left)).Allow("at most %d", api.LeftOpenMax).
			Do("restart the VM").At("disks")
	}
	if !slices.Equal(left, have.LeftOpen) {
		i := *have
		i.LeftOpen = left
		Instances.put(tx, i)
	}
	return nil
}

func hasDisk(r Reader, vm *api.VM, volume string) bool {
	return slices.ContainsFunc(vm.Disks, func(d api.Disk) bool {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		return v != nil && v.ID == volume
	})
}

// closed is what an instance has left open once its node says that the guest can write to no
// disk but those of that revision of the VM.
func closed(i *api.Instance, disksOf uint64) []api.LeftOpen {
	if i.Migration != nil {
		return i.LeftOpen // it may have them open at the other end
	}
	var left []api.LeftOpen
	for _, l := range i.LeftOpen {
		if l.Since > disksOf {
			left = append(left, l)
		}
	}
	return left
}

// leftOpen is the IDs of the volumes that the guest of an instance may still write to
// although its VM does not have them.
func leftOpen(i *api.Instance) []string {
	if !i.KeepsDisks() {
		return nil
	}
	var out []string
	for _, l := range i.LeftOpen {
		out = append(out, l.Volume)
	}
	return out
}

// checkClosed refuses to give a VM a disk that the guest of another one may still write to.
func checkClosed(tx *Tx, vm *api.VM, v *api.Volume) *api.Error {
	for i := range Instances.By(tx, "left_open", v.ID) {
		if i.Name == vm.ID {
			continue
		}
		node := i.Owner
		if node == "" {
			node = i.Recovery.From
		}
		return api.Errorf(api.CodeConflict, "%s was a disk of vm %s, whose guest on node %s may still write to it", v.Name, i.VM, node).
			Do("try again once that guest is gone or has let go of it; "+
				"if its machine is off, confirm that: debvisor node confirm-off %s", node).At("volume").
			Naming(api.KindVM, i.VM)
	}
	return nil
}
