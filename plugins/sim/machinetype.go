package sim

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
	"github.com/debvisor/debvisor/plugins"
)

// newestMachineVersion is the default of Config.MachineVersion.
const newestMachineVersion = "10.0"

// machineTypes are those of the simulated QEMU, which has three versions a year, like the real one since 4.0. Xen has none.
func (c Config) machineTypes() (types []string) {
	if !api.Supports(c.Hypervisor, api.CapDeviceIdentity) {
		return nil
	}
	for n := 4 * 3; ; n++ {
		version := fmt.Sprintf("%d.%d", n/3, n%3)
		if machinetype.Compare(version, c.MachineVersion) > 0 {
			slices.Sort(types)
			return types
		}
		types = append(types, machinetype.Name(api.MachineQ35, version), machinetype.Name(api.MachineI440FX, version))
	}
}

// machineType is the type with which a guest starts.
func (h *Hypervisor) machineType(spec plugins.DomainSpec) string {
	wanted := cmp.Or(spec.MachineVersion, spec.KeptMachineVersion, spec.SharedMachineVersion, h.config.MachineVersion)
	if version := machinetype.Closest(h.config.machineTypes(), spec.Machine, wanted); version != "" {
		return machinetype.Name(spec.Machine, version)
	}
	return ""
}
