// Package machinetype chooses among QEMU's numbered machine types, e.g. pc-q35-7.2. A running guest keeps its type, so it migrates
// only to a QEMU that has it. See docs/adr/0054-a-vm-keeps-a-named-cpu-model.md.
package machinetype

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
)

// Name is the type for a machine and a version, both as in api.VM.
func Name(machine, version string) string {
	return "pc-" + cmp.Or(machine, api.MachineQ35) + "-" + version
}

// Version is the inverse of Name. It is empty for a type of another machine, and for one without a plain version.
func Version(machine, name string) string {
	version, found := strings.CutPrefix(name, Name(machine, ""))
	if !found || order(version) == 0 {
		return ""
	}
	return version
}

// order is 0 for anything but MAJOR.MINOR.
func order(version string) int {
	before, after, _ := strings.Cut(version, ".")
	major, err := strconv.ParseUint(before, 10, 8)
	if err != nil {
		return 0
	}
	minor, err := strconv.ParseUint(after, 10, 8)
	if err != nil {
		return 0
	}
	return int(major<<8 | minor)
}

// Compare orders two versions, the older first.
func Compare(a, b string) int { return order(a) - order(b) }

// Versions lists the versions of a machine among types, oldest first.
func Versions(types []string, machine string) (versions []string) {
	for _, name := range types {
		if version := Version(machine, name); version != "" {
			versions = append(versions, version)
		}
	}
	slices.SortFunc(versions, Compare)
	return versions
}

// Closest returns the newest version of a machine that is not newer than wanted, or else the oldest; "" if types has none.
func Closest(types []string, machine, wanted string) (closest string) {
	for _, version := range Versions(types, machine) {
		if closest == "" || Compare(version, wanted) <= 0 {
			closest = version
		}
	}
	return closest
}

// Wanted is the version that a VM sets or has kept; empty: each start chooses one. The instance may be nil.
func Wanted(vm *api.VM, i *api.Instance) string {
	if vm.MachineVersion == "" && vm.OS == api.OSWindows {
		return i.KeptHardware().MachineVersion
	}
	return vm.MachineVersion
}

// Lacks reports whether a node is known not to have a type.
func Lacks(n *api.Node, name string) bool {
	return name != "" && len(n.MachineTypes) > 0 && !slices.Contains(n.MachineTypes, name)
}

// Shared returns the newest version of self that all eligible nodes of a VM have. It is empty if that is the newest of self, or if
// they share none. self may be nil.
func Shared(vm *api.VM, self *api.Node, nodes []*api.Node) string {
	if self == nil {
		return ""
	}
	versions := Versions(self.MachineTypes, vm.Machine)
	for at, version := range slices.Backward(versions) {
		name := Name(vm.Machine, version)
		lacks := func(n *api.Node) bool {
			return Lacks(n, name) && n.Hypervisor.Acceleration == self.Hypervisor.Acceleration && cpumodel.MayHost(n, vm)
		}
		if slices.ContainsFunc(nodes, lacks) {
			continue
		}
		if at == len(versions)-1 {
			return ""
		}
		return version
	}
	return ""
}
