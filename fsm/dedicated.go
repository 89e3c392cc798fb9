package fsm

import (
	"cmp"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/dedicated"
)

const (
	numaNodesMax      = 1024 // as in the kernel
	addressBitsMax    = 64
	shortagesShownMax = 3
)

// checkResources refuses a report that is out of bounds, or from which one CPU could be allocated twice.
func checkResources(r *api.NodeResources) *api.Error {
	within := func(n, most int64) bool { return n >= 0 && n <= most }
	if len(r.NUMANodes) > numaNodesMax || !within(int64(r.AddressBits), addressBitsMax) ||
		!within(int64(r.IOMMUBits), addressBitsMax) || r.Nested != "" && r.Nested != "vmx" && r.Nested != "svm" {
		return api.Invalid("resources", "are out of bounds")
	}
	seen := map[int]bool{}
	for _, n := range r.NUMANodes {
		if !within(n.MemoryBytes, NodeMemoryMax) || !within(n.Pages2MiB, NodeMemoryMax/(2*api.MiB)) ||
			!within(n.Pages1GiB, NodeMemoryMax/api.GiB) {
			return api.Invalid("resources", "the memory of NUMA node %d is out of bounds", n.ID)
		}
		for _, core := range n.Cores {
			for _, cpu := range core.CPUs {
				if seen[cpu] || !within(int64(cpu), NodeCPUsMax) {
					return api.Invalid("resources", "CPU %d is listed twice or out of bounds", cpu)
				}
				seen[cpu] = true
			}
		}
	}
	return nil
}

// DedicatedClaims lists the claims on a node, also of VMs that migrate to it, except that of the VM with this ID. A claim lasts as
// long as the node owns the instance, so a stopped VM keeps it, and a deleted VM until its guest is gone.
func DedicatedClaims(r Reader, node, except string) (claims []*api.DedicatedClaim) {
	for i := range Instances.By(r, "owner", node) {
		if i.Name != except && i.Dedicated != nil {
			claims = append(claims, i.Dedicated)
		}
	}
	for i := range Instances.By(r, "arriving", node) {
		if i.Name != except && i.Migration.Dedicated != nil {
			claims = append(claims, i.Migration.Dedicated)
		}
	}
	return claims
}

// claimDedicated chooses the CPUs and huge pages of a VM on a node. All claims come from here.
func claimDedicated(r Reader, vm *api.VM, node *api.Node) (*api.DedicatedClaim, *api.Error) {
	if !dedicated.Wanted(vm) {
		return nil, nil
	}
	claim, short := dedicated.Allocate(&node.Resources, vm, DedicatedClaims(r, node.Name, vm.ID))
	if short != nil {
		return nil, api.Errorf(api.CodeConflict, "node %s: %s", node.Name, short.Reason).At(short.Field).Do("%s", short.Remedy)
	}
	return claim, nil
}

// settleDedicated refuses a VM that newly asks for CPU capabilities, CPUs or huge pages that it cannot get, and updates its claim.
func settleDedicated(tx *Tx, before, vm *api.VM) *api.Error {
	was := cmp.Or(before, &api.VM{})
	need := dedicated.NeedOf(vm)
	asksMore := vm.NestedVirtualization && !was.NestedVirtualization || vm.AddressBitsNeeded() > was.AddressBitsNeeded()
	if asksMore || dedicated.Wanted(vm) && need != dedicated.NeedOf(was) {
		if err := checkAvailable(tx, vm, ""); err != nil {
			return err
		}
	}
	have := Instances.Get(tx, vm.ID)
	if have == nil || have.Owner == "" || dedicated.Held(have.Dedicated) == need {
		return nil
	}
	const what = "dedicated_cpus, huge_pages, and the CPUs and memory that they reserve"
	node := Nodes.Get(tx, have.Owner)
	switch {
	case before == nil || have.Migration != nil || node == nil:
		return api.Errorf(api.CodeConflict, "%s cannot change while the VM is being removed or migrated", what).Do("try again afterward")
	case before.On() || have.State != api.InstanceStopped:
		return api.Errorf(api.CodeConflict, "%s can change only while the VM is stopped", what).Do("run: debvisor vm stop %s", vm.Name)
	}
	claim, err := claimDedicated(tx, vm, node)
	if err != nil {
		return err
	}
	i := *have
	i.Dedicated = claim
	Instances.put(tx, i)
	return nil
}

// checkAvailable refuses a VM that no node has the resources for. If the VM has a node, or only names one, just that node counts.
func checkAvailable(r Reader, vm *api.VM, only string) *api.Error {
	only = cmp.Or(cmp.Or(Instances.Get(r, vm.ID), &api.Instance{}).Owner, only, vm.Placement.Node)
	var shown *dedicated.Shortage
	var reasons []string
	for n := range Nodes.All(r) {
		if n.Witness || n.Capacity.CPUs == 0 || only != "" && n.Name != only { // placement waits for a node that has not reported
			continue
		}
		short := dedicated.Unsupported(&n.Resources, vm)
		if short == nil {
			_, short = dedicated.Allocate(&n.Resources, vm, DedicatedClaims(r, n.Name, vm.ID))
		}
		if short == nil {
			return nil
		}
		shown = cmp.Or(shown, short)
		reasons = append(reasons, n.Name+": "+short.Reason)
	}
	if shown == nil {
		return nil
	}
	where := "any node"
	if only != "" {
		where = "the VM's node"
	}
	listed := strings.Join(reasons[:min(len(reasons), shortagesShownMax)], "; ")
	return api.Errorf(api.CodeLimit, "not available on %s (%s)", where, listed).At(shown.Field).Do("%s", shown.Remedy)
}

// dropUnavailable turns off the settings that a restored VM cannot get, so that they never prevent a restore or a regional failover.
func dropUnavailable(r Reader, vm *api.VM, node string, note func(string, ...any)) {
	for dedicated.Wanted(vm) || vm.NestedVirtualization {
		err := checkAvailable(r, vm, node)
		if err == nil {
			return
		}
		switch err.Field {
		case "huge_pages":
			vm.HugePages = ""
		case "dedicated_cpus":
			vm.DedicatedCPUs = false
		case "nested_virtualization":
			vm.NestedVirtualization = false
		default:
			return
		}
		note("%s is turned off for vm %s: %s", err.Field, vm.Name, err.Message)
	}
}

// regainResources gives a VM that returns from another region the settings that this one had, which the other may have lacked.
func regainResources(vm, former *api.VM) {
	vm.DedicatedCPUs = vm.DedicatedCPUs || former.DedicatedCPUs
	vm.NestedVirtualization = vm.NestedVirtualization || former.NestedVirtualization
	if vm.MemoryBytes == former.MemoryBytes && vm.MemoryMax == 0 {
		vm.HugePages = cmp.Or(vm.HugePages, former.HugePages)
	}
}

// shareResources keeps the copy of a VM from taking the CPUs and huge pages that its original may need.
func shareResources(vm *api.VM) {
	vm.HugePages = ""
	vm.DedicatedCPUs = false
}

// dedicated is dropUnavailable for a VM from a backup.
func (p *restorePlanner) dedicated(vm *api.VM) {
	if p.replaced == nil && vm.Name != p.b.VM && dedicated.Wanted(vm) {
		p.note("dedicated CPUs and huge pages are omitted, because this is a copy of vm %s", p.b.VM)
		shareResources(vm)
	}
	dropUnavailable(p.r, vm, "", p.note)
}
