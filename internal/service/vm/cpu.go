package vm

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteCPUs warns about nesting that cannot work.
func noteCPUs(plan *service.Plan) {
	for _, c := range plan.Changes {
		if c.Kind != api.KindVM {
			continue
		}
		if warning := nestingWarning(plan.After, c.Key); warning != "" && warning != nestingWarning(plan.Before, c.Key) {
			plan.Add(plannote.Warning("cpu", "%s", warning).On(api.KindVM, c.Key))
		}
	}
}

func nestingWarning(view *fsm.View, key string) string {
	vm := fsm.VMs.Get(view, key)
	switch {
	case vm == nil || !vm.NestedVirtualization:
		return ""
	case lacksEPT(vm.CPUModel) && nestsOnIntel(view):
		return fmt.Sprintf("vm %s has nested virtualization with the CPU model %s, which lacks EPT on Intel hosts: "+
			"Hyper-V and WSL 2 cannot start, and KVM is slow; set cpu_model to host", vm.Name, vm.CPUModel)
	case vm.OS == api.OSWindows && vm.NextHardwareVersion(fsm.Instances.Get(view, vm.ID)) < api.HardwareVersionStable:
		return fmt.Sprintf("vm %s has nested virtualization without the synthetic timers that Hyper-V and WSL 2 use; "+
			"set hardware_version to %d", vm.Name, api.HardwareVersionStable)
	}
	return ""
}

// lacksEPT is true for the generic models, and for Intel's from before Nehalem.
func lacksEPT(model string) bool {
	return slices.Contains(append(api.CPULevels(), "kvm64", "qemu64", "core2duo", "Conroe", "Penryn"), model)
}

func nestsOnIntel(view *fsm.View) bool {
	for n := range fsm.Nodes.All(view) {
		if n.Resources.Nested == "vmx" {
			return true
		}
	}
	return false
}
