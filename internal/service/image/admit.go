package image

import (
	"path"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// admitVM refuses a change after which a VM cannot boot its catalog image. The import checks an image that is not there yet.
func admitVM(_ service.Caller, view *fsm.View, before, after api.Object) error {
	vm := after.(*api.VM)
	was, exists := before.(*api.VM)
	if !exists && vm.ID != "" { // a restored VM stays as it was
		return nil
	}
	if exists && bootsAlike(view, was, view, vm) {
		return nil
	}
	if err := bootEntry(view, vm).Check(vm); err != nil {
		return err.On(api.KindVM, api.Key(vm.Tenant, vm.Name))
	}
	return nil
}

// noteUnbootable warns of the cases that admitVM cannot see: the cluster's CPU baseline, and images and volumes of the same apply.
func noteUnbootable(plan *service.Plan) {
	baseline := api.CPUBaseline(fsm.Configs.Get(plan.After, api.ConfigName), slices.Collect(fsm.Nodes.All(plan.After)))
	for _, c := range plan.Changes {
		vm := fsm.VMs.Get(plan.After, c.Key)
		if c.Kind != api.KindVM || vm == nil {
			continue
		}
		if was := fsm.VMs.Get(plan.Before, c.Key); was != nil && bootsAlike(plan.Before, was, plan.After, vm) {
			continue
		}
		effective := *vm
		effective.CPUModel = vm.GuestCPU(baseline)
		err := bootEntry(plan.After, vm).Check(&effective)
		if err == nil {
			continue
		}
		subject := err.Field
		if subject == "cpu_model" && vm.CPUModel == "" {
			subject = "the cluster's CPU baseline"
		}
		plan.Add(plannote.Warning("unbootable", "vm %s will not boot: %s %s; %s", vm.Name, subject, err.Message, err.Next).
			On(c.Kind, c.Key))
	}
}

func bootsAlike(before *fsm.View, was *api.VM, after *fsm.View, vm *api.VM) bool {
	entry := bootEntry(after, vm)
	if bootEntry(before, was) != entry {
		return false
	}
	return (entry.Firmware == "" || was.Firmware == vm.Firmware) && (entry.CPULevel == "" || was.CPUModel == vm.CPUModel)
}

// bootEntry returns the catalog entry that a VM's boot disk was created from, under any image name, or else the zero entry.
func bootEntry(view *fsm.View, vm *api.VM) catalog.Entry {
	disk := vm.BootDisk()
	if disk == nil {
		return catalog.Entry{}
	}
	name := disk.Image
	if volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, disk.Volume)); name == "" && volume != nil {
		name = volume.Image
	}
	image := fsm.ImageFor(view, vm.Tenant, name)
	if image == nil || image.URL == "" {
		return catalog.Entry{}
	}
	file := image.SourceName()
	for _, entry := range catalog.All() {
		if path.Base(entry.URL) == file {
			return entry
		}
	}
	return catalog.Entry{}
}
