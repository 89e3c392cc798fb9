package catalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Check refuses a VM whose firmware or CPU model cannot run the image on its boot disk. A VM with an ISO may be about to replace
// that system, and is accepted.
func (e Entry) Check(vm *api.VM) *api.Error {
	if slices.ContainsFunc(vm.CDROMs, func(d api.CDROM) bool { return d.Image != "" }) {
		return nil
	}
	if firmware := cmp.Or(vm.Firmware, "bios"); e.Firmware != "" && firmware != e.Firmware && vm.Boot == nil {
		return api.Invalid("firmware", "is %s, but the image %s boots only with %s", firmware, e.Name, e.Firmware).
			Do("set the firmware to %s, or import the publisher's %s build[[ with: %s]]", e.Firmware, firmware,
				cmdline.New("image create NAME --url URL"))
	}
	if level := levelOf(vm.CPUModel); level != "" && level < e.CPULevel {
		return api.Invalid("cpu_model", "is %s, but the image %s needs %s", vm.CPUModel, e.Name, e.CPULevel).
			Do("set the CPU model to %s or newer, or use another image", e.CPULevel)
	}
	return nil
}

// levelOf returns the highest x86-64 level of a CPU model; levels sort by name. It is empty for QEMU's models of level 3 and up, and
// for unknown ones.
func levelOf(model string) string {
	if slices.Contains(api.CPULevels(), model) {
		return model
	}
	family, _, _ := strings.Cut(model, "-")
	switch family {
	case "qemu64", "kvm64", "core2duo", "phenom", "Conroe", "Penryn", "Opteron_G1", "Opteron_G2", "Opteron_G3":
		return api.CPULevel1
	case "Nehalem", "Westmere", "SandyBridge", "IvyBridge", "Denverton", "Snowridge", "Opteron_G4", "Opteron_G5":
		return api.CPULevel2
	}
	return ""
}
