package place

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
)

// wantedMachine is the machine type that a VM sets or has kept, if some node lacks it; otherwise it is empty.
func (c *Cluster) wantedMachine(vm *api.VM) string {
	version := machinetype.Wanted(vm, c.instances[vm.ID])
	if version == "" {
		return ""
	}
	name := machinetype.Name(vm.Machine, version)
	lacking, known := c.lacked[name]
	if !known {
		lacking = slices.ContainsFunc(c.nodes, func(h *host) bool { return machinetype.Lacks(h.row, name) })
		c.lacked[name] = lacking
	}
	if !lacking {
		return ""
	}
	return name
}

// machineChange is a clause for a guest that would start on h with another machine type than it wants, and else empty.
func (r *request) machineChange(h *host) string {
	if !machinetype.Lacks(h.row, r.machine) {
		return ""
	}
	return fmt.Sprintf("; it lacks the VM's machine type %s, so the guest starts with the closest one", r.machine)
}
