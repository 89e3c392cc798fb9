package place

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
)

// keptCPU is the model that a VM has kept, if that rules some node out; otherwise it is empty.
func (c *Cluster) keptCPU(vm *api.VM) string {
	i := c.instances[vm.ID]
	if i == nil || !cpumodel.Automatic(vm, i, c.config.CPUBaseline) {
		return ""
	}
	model := i.KeptHardware().CPUModel
	lacking, known := c.lackedCPUs[model]
	if !known {
		lacking = slices.ContainsFunc(c.nodes, func(h *host) bool { return len(h.row.CPUModels) > 0 && !cpumodel.Offers(h.row, model) })
		c.lackedCPUs[model] = lacking
	}
	if !lacking {
		return ""
	}
	return model
}

func (r *request) keepsCPU(h *host) bool { return r.keptCPU == "" || cpumodel.Offers(h.row, r.keptCPU) }

// cpuScore ranks the nodes on which the guest finds its usual CPU above all others. It is no filter, so that it blocks no recovery.
func (r *request) cpuScore(h *host) float64 {
	score := r.strategyScore(h)
	switch {
	case r.keptCPU == "":
		return score
	case r.keepsCPU(h):
		return (2 + score) / 3
	}
	return score / 3
}

// liveMove is the migration of a running guest to a node that placement chooses.
func (c *Cluster) liveMove(g *guest) Move {
	m := Move{From: g.host.row.Name}
	if i := c.instances[g.vm.ID]; i != nil {
		m.CPUModel = i.CPUModel
		m.AddressBits = i.AddressBits
	}
	return m
}
