package vm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
)

// noteCPUs warns about nesting that cannot work, and about live migrations between CPU vendors.
func noteCPUs(plan *service.Plan) {
	for _, c := range plan.Changes {
		warning := ""
		key := c.Key
		switch {
		case c.Kind == api.KindTask && len(c.Before) == 0:
			task := fsm.Tasks.Get(plan.After, c.Key)
			warning = vendorWarning(plan.After, task)
			key = cmp.Or(task, &api.Task{}).Object
		case c.Kind == api.KindVM:
			warning = nestingWarning(plan.After, c.Key)
			if warning == nestingWarning(plan.Before, c.Key) {
				continue
			}
		}
		if warning != "" {
			plan.Add(plannote.Warning("cpu", "%s", warning).On(api.KindVM, key))
		}
	}
}

func vendorWarning(view *fsm.View, task *api.Task) string {
	var args api.MigrateArgs
	if task == nil || task.Verb != api.TaskMigrate || json.Unmarshal(task.Args, &args) != nil {
		return ""
	}
	vm := fsm.VMs.Get(view, task.Object)
	if vm == nil || !fsm.Runnable(view, vm).On() {
		return ""
	}
	from := fsm.Nodes.Get(view, fsm.MigrationSource(view, vm))
	to := fsm.Nodes.Get(view, args.Node)
	if !cpumodel.CrossesVendors(from, to) {
		return ""
	}
	return fmt.Sprintf("vm %s migrates live between CPU vendors (%s to %s), which can crash the guest; to be safe, stop it first",
		vm.Name, from.Hypervisor.CPUVendor, to.Hypervisor.CPUVendor)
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
