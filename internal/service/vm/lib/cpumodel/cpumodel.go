// Package cpumodel chooses the CPU model of a VM that sets none. See docs/adr/0054-a-vm-keeps-a-named-cpu-model.md.
package cpumodel

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// The values of api.HypervisorInfo.CPUVendor for which there are named models.
const (
	Intel = "Intel"
	AMD   = "AMD"
)

// generation is a group of one vendor's models, newest first.
type generation struct {
	vendor string
	level3 bool // they have all features of x86-64-v3
	models []string
}

// generations prefers the variant without TSX where there is one, because microcode updates remove that feature. It omits the
// Opterons and Atoms, which have features that later CPUs lack.
var generations = []generation{
	{Intel, true, []string{"GraniteRapids-noTSX", "GraniteRapids", "SapphireRapids-noTSX", "SapphireRapids",
		"Icelake-Server-noTSX", "Cascadelake-Server-noTSX", "Skylake-Server-noTSX-IBRS", "Skylake-Client-noTSX-IBRS",
		"Broadwell-noTSX-IBRS", "Broadwell-noTSX", "Haswell-noTSX-IBRS", "Haswell-noTSX"}},
	{Intel, false, []string{"IvyBridge-IBRS", "IvyBridge", "SandyBridge-IBRS", "SandyBridge", "Westmere-IBRS", "Westmere",
		"Nehalem-IBRS", "Nehalem"}},
	{AMD, true, []string{"EPYC-Turin", "EPYC-Genoa", "EPYC-Milan-v2", "EPYC-Milan", "EPYC-Rome-v4", "EPYC-Rome", "EPYC-IBPB", "EPYC"}},
}

// Automatic reports whether the cluster chooses the model for the VM's next start. The instance may be nil.
func Automatic(vm *api.VM, i *api.Instance, baselineSetting string) bool {
	unset := vm.CPUModel == "" && baselineSetting == "" && !vm.NestedVirtualization
	return unset && vm.Supports(api.CapCPUModel) && vm.NextHardwareVersion(i) >= api.HardwareVersionStable
}

// Choose returns the model with which a node starts an Automatic VM, and whether the VM keeps it from then on. kept is the model
// that it has kept so far, if any. The result is empty if the node emulates its CPUs, or has not reported them yet.
func Choose(vm *api.VM, kept string, self *api.Node, nodes []*api.Node) (model string, keep bool) {
	if self == nil || self.Hypervisor.CPUVendor == "" {
		return "", false
	}
	if Offers(self, kept) {
		return kept, true
	}
	eligible := []*api.Node{self}
	for _, n := range nodes {
		if n.Hypervisor.Acceleration == self.Hypervisor.Acceleration && len(n.CPUModels) > 0 && MayHost(n, vm) {
			eligible = append(eligible, n)
		}
	}
	return newestShared(eligible), !slices.ContainsFunc(eligible, func(n *api.Node) bool { return Offers(n, kept) })
}

// MayHost reports whether a node is eligible for a VM. It ignores whatever is temporary, such as an outage, a cordon or a lack of memory.
func MayHost(n *api.Node, vm *api.VM) bool {
	rules := vm.Placement
	return !n.Witness && (rules.Node == "" || rules.Node == n.Name) && (len(rules.Nodes) == 0 || api.MatchLabels(n.Labels, rules.Nodes))
}

// newestShared falls back to a level of x86-64, also where a named model would cost the guest x86-64-v3, which some systems require.
func newestShared(nodes []*api.Node) string {
	shared := func(model string) bool {
		return !slices.ContainsFunc(nodes, func(n *api.Node) bool { return !Offers(n, model) })
	}
	for _, g := range generations {
		if at := slices.IndexFunc(g.models, shared); at >= 0 && (g.level3 || !shared(api.CPULevel3)) {
			return g.models[at]
		}
	}
	for _, level := range slices.Backward(api.CPULevels()) {
		if shared(level) {
			return level
		}
	}
	return ""
}

// Offers reports whether a node can provide a model. libvirt also lists the other vendor's models whose features the CPU has.
func Offers(n *api.Node, model string) bool {
	if !slices.Contains(n.CPUModels, model) {
		return false
	}
	for _, g := range generations {
		if differ(g.vendor, n.Hypervisor.CPUVendor) && slices.Contains(g.models, model) {
			return false
		}
	}
	return true
}

// CrossesVendors reports whether two nodes are known to have CPUs of different vendors. Either may be nil.
func CrossesVendors(a, b *api.Node) bool {
	return a != nil && b != nil && differ(a.Hypervisor.CPUVendor, b.Hypervisor.CPUVendor)
}

func differ(a, b string) bool { return a != "" && b != "" && a != b }
