package fsmtest

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// hypervisor is sometimes Xen, and otherwise the usual value. The logs of older cluster versions get neither.
func (g *Generator) hypervisor(usual string) string {
	switch {
	case g.view.ClusterVersion() < fsm.VersionHypervisors:
		return ""
	case g.chance(12):
		return api.HypervisorXen
	}
	return usual
}
