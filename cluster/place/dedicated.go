package place

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/dedicated"
)

// dedicate returns the CPUs and huge pages that a VM has or would get on a host, or the reason why it gets none.
func (c *Cluster) dedicate(vm *api.VM, h *host) (*api.DedicatedClaim, *dedicated.Shortage) {
	if !dedicated.Wanted(vm) {
		return nil, nil
	}
	stored := c.dedicated[h.row.Name]
	idOf := func(vm *api.VM) string { return strings.TrimSuffix(vm.ID, arrivingSuffix) }
	if own := stored[idOf(vm)]; own != nil {
		return own, nil
	}
	var taken []*api.DedicatedClaim
	for _, claim := range stored {
		taken = append(taken, claim)
	}
	for g := range h.guests {
		if g.dedicated != nil && stored[idOf(g.vm)] == nil {
			taken = append(taken, g.dedicated)
		}
	}
	return dedicated.Allocate(&h.row.Resources, vm, taken)
}

// cpuLoad is how much of a host's vCPU capacity the VM would take.
func (r *request) cpuLoad(h *host) int64 {
	if !r.vm.DedicatedCPUs {
		return r.cpus
	}
	claim, _ := r.c.dedicate(r.vm, h)
	return dedicated.CPULoad(r.vm, claim, r.c.config.CPUOvercommit)
}

func hasDedicated(r *request, h *host) bool {
	_, short := r.c.dedicate(r.vm, h)
	return short == nil
}

func whyDedicated(r *request, h *host) string {
	_, short := r.c.dedicate(r.vm, h)
	return short.Reason
}

func givesCapabilities(r *request, h *host) bool {
	return dedicated.Unsupported(&h.row.Resources, r.vm) == nil
}

func whyCapabilities(r *request, h *host) string {
	return dedicated.Unsupported(&h.row.Resources, r.vm).Reason
}
