package vm

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
)

// hardwarePicture is the input that place.Cluster.Compatibility needs for the VMs of a report.
func hardwarePicture(r *service.Report) *place.Cluster {
	instances := map[string]*api.Instance{}
	for vm := range r.VMs() {
		instances[vm.ID] = fsm.Instances.Get(r.View, vm.ID)
	}
	return place.New(place.Input{Config: fsm.Settings(r.View), Nodes: slices.Collect(fsm.Nodes.All(r.View)), Instances: instances})
}

// judgeMigratable has no verdict for a VM that its own settings keep on its node.
func judgeMigratable(r *service.Report, picture *place.Cluster, vm *api.VM, i *api.Instance) {
	target := picture.Compatibility(vm, i.Owner)
	if target.Node == "" {
		return
	}
	c := r.Check(&vm.Meta, api.EventVMNotMigratable)
	switch {
	case !r.Reachable(i.Owner):
		c.Unreported(i.Owner)
	case target.Fits:
		c.OK("vm %s has a machine type and a CPU that %s supports too", i.VM, target.Node)
	default:
		c.Fail("vm %s cannot migrate live to any node; %s: %s", i.VM, target.Node, strings.Join(target.Reasons, "; "))
		adviseMigratable(c, vm, i, fsm.Nodes.Get(r.View, target.Node))
	}
}

// adviseMigratable names the settings without which a restart would bring the same hardware back.
func adviseMigratable(c *service.Condition, vm *api.VM, i *api.Instance, target *api.Node) {
	var settings []string
	if version := machinetype.Wanted(vm, i); version != "" && machinetype.Lacks(target, machinetype.Name(vm.Machine, version)) {
		settings = append(settings, "machine_version to "+machinetype.Closest(target.MachineTypes, vm.Machine, version))
	}
	if kept := i.KeptHardware().CPUModel; kept != "" && vm.CPUModel == "" && !cpumodel.Offers(target, kept) {
		settings = append(settings, "cpu_model to a model of that node")
	}
	if len(settings) > 0 {
		c.Manually("Upgrade node %s. Otherwise, set the VM's %s, and restart the VM.", target.Name, strings.Join(settings, " and "))
		return
	}
	c.Manually("Unless node %s will be upgraded, choose a time at which the guest may reboot.", target.Name)
	c.Repair(cmdline.New("vm restart %s", vm.Name).LosingWrites())
}

// noteMachineVersions only warns, because such a VM starts all the same, and files of earlier releases must keep applying.
func noteMachineVersions(plan *service.Plan) {
	for _, c := range plan.Changes {
		if c.Kind != api.KindVM {
			continue
		}
		vm := fsm.VMs.Get(plan.After, c.Key)
		if vm == nil || vm.MachineVersion == "" {
			continue
		}
		if was := fsm.VMs.Get(plan.Before, c.Key); was != nil && was.MachineVersion == vm.MachineVersion && was.Machine == vm.Machine {
			continue
		}
		var types []string
		for n := range fsm.Nodes.All(plan.After) {
			types = append(types, n.MachineTypes...)
		}
		if closest := machinetype.Closest(types, vm.Machine, vm.MachineVersion); closest != "" && closest != vm.MachineVersion {
			plan.Add(plannote.Warning("machine_version", "vm %s sets machine_version %s, which no node supports; the closest one is %s",
				vm.Name, vm.MachineVersion, closest).On(api.KindVM, c.Key))
		}
	}
}
