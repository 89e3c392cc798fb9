package fsmtest

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) resources() api.NodeResources {
	if g.view.ClusterVersion() < fsm.VersionGuestSettings {
		return api.NodeResources{}
	}
	node := api.NUMANode{MemoryBytes: 8 * api.GiB, Pages2MiB: 256}
	for core := range 8 {
		node.Cores = append(node.Cores, api.CPUCore{CPUs: []int{core, core + 8}})
	}
	return api.NodeResources{NUMANodes: []api.NUMANode{node}, AddressBits: 46}
}

func (g *Generator) dedicate(vm *api.VM) {
	if g.view.ClusterVersion() >= fsm.VersionGuestSettings && g.chance(8) {
		vm.DedicatedCPUs = true
		vm.HugePages = pick(g, "", api.HugePages2MiB)
	}
}

// checkDedicated finds a host CPU that two VMs have.
func checkDedicated(view *fsm.View) error {
	for n := range fsm.Nodes.All(view) {
		taken := map[int]bool{}
		for _, claim := range fsm.DedicatedClaims(view, n.Name, "") {
			for _, cpu := range claim.CPUs {
				if taken[cpu] {
					return fmt.Errorf("CPU %d of %s is dedicated twice", cpu, n.Name)
				}
				taken[cpu] = true
			}
		}
	}
	return nil
}
