package app

import (
	"fmt"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// problemOf says how an installation differs from its record; empty: it does not.
func problemOf(view *fsm.View, app *api.App) string {
	if app.Error != "" {
		return app.Error
	}
	for _, record := range app.Objects {
		o := owned(view, app, record)
		if o == nil && (record.Kind == api.KindVM || record.Kind == api.KindVolume) {
			return fmt.Sprintf("its %s %s is missing", record.Kind, record.Name)
		}
		if problem := diskProblem(view, as[api.VM](o), record); problem != "" {
			return "its vm " + record.Name + " " + problem
		}
	}
	return ""
}

func diskProblem(view *fsm.View, vm *api.VM, record api.AppObject) string {
	if vm == nil {
		return ""
	}
	if !bootsAsRecorded(view, vm, record) {
		return "does not boot from the disk of the recorded version"
	}
	for _, disk := range slices.Sorted(maps.Keys(record.Disks)) {
		if recordedDisk(view, vm, record, disk) < 0 {
			return "lacks its disk " + disk
		}
	}
	for _, name := range record.Volumes {
		if !slices.ContainsFunc(vm.Disks, func(d api.Disk) bool { return d.Volume == name }) {
			return "is not attached to volume " + name
		}
	}
	return ""
}

func vmState(view *fsm.View, vm *api.VM) string {
	instance := fsm.Instances.Get(view, vm.ID)
	switch {
	case !running(view, vm):
		return api.InstanceStopped
	case instance == nil || instance.Owner == "":
		return api.InstancePending
	}
	if node := fsm.Nodes.Get(view, instance.Owner); node == nil || node.Lease != api.NodeLive {
		return "unknown"
	}
	if instance.State == api.InstanceStopped && instance.Modified < vm.Modified {
		return api.InstanceStarting
	}
	return instance.State
}

// StateOf sums up the VMs of an installation in one word.
func StateOf(view *fsm.View, app *api.App) string {
	var states []string
	for _, record := range app.Objects {
		if vm := as[api.VM](owned(view, app, record)); vm != nil {
			states = append(states, vmState(view, vm))
		}
	}
	all := func(allowed ...string) bool {
		return !slices.ContainsFunc(states, func(state string) bool { return !slices.Contains(allowed, state) })
	}
	switch {
	case app.Upgrade != nil:
		return "upgrading"
	case problemOf(view, app) != "" || lostData(view, app):
		return "degraded"
	case len(states) == 0:
		return "installed"
	case all(api.InstanceRunning):
		return "running"
	case all(api.InstanceStopped):
		return "stopped"
	case all(api.InstanceRunning, api.InstancePending, api.InstanceAssigned, api.InstanceStarting):
		return "starting"
	}
	return "degraded"
}

// WithdrawalOf says why the installed version was withdrawn; empty: it was not, or its catalog is gone.
func WithdrawalOf(view *fsm.View, app *api.App) string {
	if catalog := fsm.CatalogNamed(view, app.Catalog); catalog != nil {
		return fsm.Withdrawal(view, catalog, app.App, app.Version)
	}
	return ""
}

func statusOf(c service.Caller, view *fsm.View, app *api.App) api.AppStatus {
	status := api.AppStatus{Installation: *app, State: StateOf(view, app), Problem: problemOf(view, app), Withdrawn: WithdrawalOf(view, app),
		VMs: []api.AppVM{}, Volumes: []string{}}
	if newer := (offers{view, app.Tenant, c.Now()}).newer(app); newer != nil {
		status.Available = newer.Version
	}
	for _, record := range app.Objects {
		o := owned(view, app, record)
		if o == nil && record.Kind == api.KindVM {
			status.VMs = append(status.VMs, api.AppVM{Name: record.Name, State: "missing", Score: api.UnknownScore("it is missing")})
		}
		if o == nil || !c.Decide(authz.Read, record.Kind, o.Head()).Allowed {
			continue
		}
		switch o := o.(type) {
		case *api.Volume:
			status.Volumes = append(status.Volumes, o.Name)
		case *api.VM:
			vm := api.AppVM{Name: o.Name, State: vmState(view, o), Score: fsm.VulnVerdictOf(view, api.KindVM, o.ID, c.Now()).VulnScore}
			for _, nic := range o.NICs {
				vm.Addresses = append(vm.Addresses, nic.Addresses...)
			}
			status.VMs = append(status.VMs, vm)
		}
	}
	return status
}

func listStatuses(r service.Request, in *TenantOption) error {
	if in.Tenant != "" {
		if err := r.Require(api.RequiredPermission{Verb: string(authz.List), Kind: api.KindApp, Tenant: in.Tenant}); err != nil {
			return err
		}
	}
	view := r.ReadAvailable()
	items := []api.AppStatus{}
	for app := range fsm.Apps.All(view) {
		listed := r.Decide(authz.List, api.KindApp, &api.Meta{Tenant: app.Tenant}).Allowed
		if (in.Tenant == "" || in.Tenant == app.Tenant) && listed && r.Decide(authz.Read, api.KindApp, &app.Meta).Allowed {
			status := statusOf(r, view, app)
			status.Installation.HCL = ""
			items = append(items, status)
		}
	}
	return r.Answer(items)
}

func showStatus(r service.Request, in *namedInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	key := api.Key(r.Tenant(), in.Name)
	app := fsm.Apps.Get(view, key)
	if app == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindApp, key)
	}
	return r.Answer(statusOf(r, view, app))
}
