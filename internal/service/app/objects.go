package app

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func labelOf(app *api.App) string { return app.Catalog + "/" + app.App + "/" + app.Name }

func recordOf(app *api.App, kind, name string) api.AppObject {
	for _, o := range app.Objects {
		if o.Kind == kind && o.Name == name {
			return o
		}
	}
	return api.AppObject{Kind: kind, Name: name}
}

// named returns an object of a kind that an installation can own, or nil.
func named(view *fsm.View, kind, tenant, name string) api.Object {
	for _, table := range []fsm.AnyTable{fsm.VMs, fsm.Volumes, fsm.Networks, fsm.Firewalls} {
		if table.Kind() == kind {
			return table.Object(view, api.Key(tenant, name))
		}
	}
	return nil
}

func vmByID(view *fsm.View, id string) *api.VM {
	for vm := range fsm.VMs.By(view, "id_of", id) {
		return vm
	}
	return nil
}

// owned finds an object of an installation, or returns nil. It follows a renamed VM by its ID. The label identifies an object
// that a restore has given a new ID, or that an earlier installation has left.
func owned(view *fsm.View, app *api.App, record api.AppObject) api.Object {
	if vm := vmByID(view, record.ID); record.Kind == api.KindVM && vm != nil && vm.Tenant == app.Tenant {
		return vm
	}
	o := named(view, record.Kind, app.Tenant, record.Name)
	if o == nil || o.Head().ID == record.ID {
		return o
	}
	if o.Head().Labels[api.LabelApp] != labelOf(app) {
		return nil
	}
	return o
}

func volumeOf(view *fsm.View, vm *api.VM, d api.Disk) *api.Volume {
	return cmp.Or(fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)), &api.Volume{})
}

// recordedDisk returns the position of the disk that the last installation or upgrade gave a VM, or -1.
func recordedDisk(view *fsm.View, vm *api.VM, record api.AppObject, declared string) int {
	return slices.IndexFunc(vm.Disks, func(d api.Disk) bool {
		v := volumeOf(view, vm, d)
		recreated := func(f api.DiskFork) bool {
			return f.From.IsZero() && f.Lineage != "" && f.Lineage == record.Disks[declared]
		}
		return v.ID != "" && lineage(v) == record.Disks[declared] || slices.ContainsFunc(v.Forks, recreated)
	})
}

// lineage identifies the content of a volume through restores.
func lineage(v *api.Volume) string { return cmp.Or(v.RestoredFrom, v.ID) }

// bootsAsRecorded is false after a revert or a restore has brought back the root disk of another version.
func bootsAsRecorded(view *fsm.View, vm *api.VM, record api.AppObject) bool {
	at := recordedDisk(view, vm, record, record.Boot)
	return record.Boot == "" || at >= 0 && vm.BootDisk() == &vm.Disks[at]
}

// generation counts the replacements of a disk: root is 1, and root-2 is 2. It is 0 for any other name.
func generation(declared, name string) int {
	if name == declared {
		return 1
	}
	suffix, ok := strings.CutPrefix(name, declared+"-")
	n, err := strconv.Atoi(suffix)
	if !ok || err != nil {
		return 0
	}
	return max(n, 0)
}

// running reports whether a VM's guest runs or is about to.
func running(view *fsm.View, vm *api.VM) bool {
	i := fsm.Instances.Get(view, vm.ID)
	if vm.On() || i == nil || i.Owner == "" {
		return vm.On()
	}
	return !slices.Contains([]string{api.InstanceStopped, api.InstanceAssigned, api.InstanceFailed}, i.State)
}

// lingering says which deleted VM may still have a volume of the app open; empty: none.
func lingering(view *fsm.View, app *api.App) string {
	names := map[string]bool{}
	for _, record := range app.Objects {
		if len(record.Volumes) > 0 {
			names[api.Key(app.Tenant, record.Name)] = true
		}
	}
	for item := range fsm.Trash.Prefix(view, app.Tenant+"/") {
		if item.VM != nil && item.VM.Labels[api.LabelApp] == labelOf(app) { // it may have been renamed
			names[api.Key(app.Tenant, item.VM.Name)] = true
		}
	}
	for i := range fsm.Instances.All(view) {
		if names[i.VM] && i.State == api.InstanceRunning && vmByID(view, i.Name) == nil {
			return "the deleted vm " + i.VM + " is still shutting down, and may have the app's volumes open"
		}
	}
	return ""
}
