package fsm

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// GuardOn is what keeps the guest of a VM from running on at a node that is lost while it
// runs elsewhere. A storage does so only if there is a disk, and if it can take every one from
// the node.
func GuardOn(r Reader, n *api.Node, vm *api.VM) string {
	guard := n.Guard(vm.HA)
	if guard == api.HAStorage && UnfencedDisk(r, n, vm) != nil {
		return ""
	}
	return guard
}

// UnfencedDisk says which disk of a VM cannot be taken from the node, and why, or that there
// is none; nil: all can be.
func UnfencedDisk(r Reader, n *api.Node, vm *api.VM) *api.Error {
	why := n.UnfencedDisk(vm, func(key string) *api.Volume { return Volumes.Get(r, key) })
	if why == "" {
		return nil
	}
	return api.Errorf(api.CodeConflict, "%s", why)
}

// fences reports whether a node sees storage that can shut it out.
func fences(pools []api.PoolStatus) bool {
	return slices.ContainsFunc(pools, func(p api.PoolStatus) bool { return p.Fences })
}

// disksAwaited refuses to let go of the disks of a VM as long as the guest that was lost
// with its host may write to them.
func disksAwaited(tx *Tx, vm *api.VM) *api.Error {
	i := Instances.Get(tx, vm.ID)
	if i == nil {
		return nil
	}
	from := ""
	switch {
	case i.Recovery != nil && i.Recovery.Unfenced:
		from = i.Recovery.From
	case i.Migration != nil && i.Migration.Unfenced:
		from = i.Owner
	default:
		return nil
	}
	return api.Errorf(api.CodeConflict, "its disks may still be written to on node %s, which was lost: their storage has yet to shut it out", from).
		Do("wait until it has; if the machine is off, confirm that: debvisor node confirm-off %s", from)
}

// InstanceOpen is the body of instance.open.
type InstanceOpen struct {
	VM      string              `json:"vm"` // the VM's ID
	Gen     uint64              `json:"gen"`
	Node    string              `json:"node"`
	Epoch   uint64              `json:"epoch"` // the node's own
	Holders []api.StorageHolder `json:"holders,omitzero"`
	// Instead is whom the instance named when this was proposed, and nobody if it is empty: what
	// comes late may be about a guest that was ended, and another one executes. nil: of an older
	// version.
	Instead []api.StorageHolder `json:"instead,omitzero"`
}

// OpenInstance records who a guest is to its storage. Its node proposes it when the guest
// has its disks open, and lets it execute afterwards only: so who has to be shut out is
// known whatever becomes of the node. From then on it has the guard that its disks allow.
var OpenInstance = transition("instance.open", Instances, func(tx *Tx, in InstanceOpen) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	switch {
	case vm == nil:
		return nil, api.Errorf(api.CodeNotFound, "there is no such VM").On(api.KindInstance, in.VM)
	case have.Guard == api.HALease:
		return nil, api.Errorf(api.CodeConflict, "runs under the lease of %s", in.Node).On(api.KindInstance, in.VM)
	case have.Migration != nil:
		return nil, api.Errorf(api.CodeConflict, "migrates to %s", have.Migration.To).On(api.KindInstance, in.VM)
	case in.Instead != nil && !slices.Equal(in.Instead, have.Holders) && !slices.Equal(in.Holders, have.Holders):
		return nil, api.Errorf(api.CodeUnavailable, "is another one to its storage by now: this came late").On(api.KindInstance, in.VM)
	}
	i := *have
	i.Holders, i.Guard = slices.Clone(in.Holders), ""
	if vm.HA == api.HAStorage && heldBy(tx, vm, in.Holders) {
		i.Guard = GuardOn(tx, Nodes.Get(tx, in.Node), vm)
	}
	if err := i.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindInstance, in.VM)
	}
	return Instances.put(tx, i), nil
}).forAgents()

// heldBy reports whether it is known who the guest is to each pool of the disks that it
// writes to: a storage shuts out whom the instance names, and nobody else.
func heldBy(r Reader, vm *api.VM, holders []api.StorageHolder) bool {
	return !slices.ContainsFunc(vm.Disks, func(d api.Disk) bool {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		return v != nil && !d.ReadOnly && !slices.ContainsFunc(holders, func(h api.StorageHolder) bool { return h.Pool == v.Pool })
	})
}

// addHolders notes who a guest is to the pool that its disk has moved to, in the entry that moves
// it: there is no moment at which the disk has a writer whom nobody would shut out. If nobody can
// be shut out there, its storage guards the guest no longer.
func addHolders(tx *Tx, vmID string, holders []api.StorageHolder) *api.Error {
	have := Instances.Get(tx, vmID)
	if have == nil || have.Guard == api.HALease || len(have.Holders)+len(holders) == 0 {
		return nil
	}
	i := *have
	i.Holders = slices.Clone(i.Holders)
	for _, h := range holders {
		if !slices.Contains(i.Holders, h) {
			i.Holders = append(i.Holders, h)
		}
	}
	if vm := first(VMs.By(tx, "id_of", vmID)); vm != nil {
		dropHolders(tx, vm, &i)
		if len(holders) == 0 || UnfencedDisk(tx, Nodes.Get(tx, i.Owner), vm) != nil {
			i.Guard = ""
		}
	}
	if err := i.Validate(); err != nil {
		return api.AsError(err).OnMissing(api.KindInstance, vmID)
	}
	Instances.put(tx, i)
	return nil
}

// dropHolders forgets who a guest is to pools in which neither its VM has a disk nor it has
// left one open: such a pool may be gone when the host is lost, and nobody could be shut out
// of it. A guest without a disk is guarded by no storage.
func dropHolders(r Reader, vm *api.VM, i *api.Instance) {
	open := map[string]bool{}
	for _, d := range vm.Disks {
		if v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume)); v != nil {
			open[v.Pool] = true
		}
	}
	for _, l := range i.LeftOpen {
		v := first(Volumes.By(r, "id_of", l.Volume))
		if v == nil {
			return // it was deleted, and nobody knows where it lay
		}
		open[v.Pool] = true
	}
	var held []api.StorageHolder
	for _, h := range i.Holders {
		if open[h.Pool] {
			held = append(held, h)
		}
	}
	if len(held) == 0 && len(i.Holders) > 0 && guardedByStorage(i) {
		i.Guard = ""
	}
	i.Holders = held
}

// checkFence is the rule of a vm.fence task.
func checkFence(tx *Tx, t *api.Task) *api.Error {
	var args api.FenceArgs
	vm := VMs.Get(tx, t.Object)
	if err := json.Unmarshal(t.Args, &args); err != nil || vm == nil || !args.Awaited(Instances.Get(tx, vm.ID)) {
		return api.Errorf(api.CodeConflict, "does not wait for storage to shut that host out")
	}
	return nil
}
