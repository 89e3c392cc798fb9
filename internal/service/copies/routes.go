package copies

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

type vmInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
}

type recoverInput struct {
	service.WriteOptions
	Name   string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
}

type listInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant, or * for all; default: default"`
}

func routes() []service.Route {
	right := func(verb authz.Verb, kind string) authz.Right {
		return authz.Right{Verb: verb, Kind: kind, Scope: authz.ScopeTenant}
	}
	return []service.Route{
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/vms/{name}/copies", Answer: api.DataCopies{},
			Right:       right(authz.Read, api.KindVM),
			Summary:     "List every copy of a VM's data",
			Description: "Only copies that the caller may read are listed. The VM may have been deleted."}, listCopies),
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/unowned_data", Answer: api.DataCopies{},
			Right:   right(authz.List, api.KindVolume),
			Summary: "List the volumes and backups that belong to no VM"}, listUnowned),
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/lost_vms", Answer: api.LostVMs{},
			Right:   right(authz.List, api.KindVM),
			Summary: "List the VMs that have lost a disk"}, listLost),
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/incidents", Answer: []Incident{},
			Right:       right(authz.List, api.KindVM),
			Summary:     "List failed nodes and pools, with their VMs and the next step",
			Description: "No store is opened, so the plan of a recovery may choose another copy."}, listIncidents),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/vms/{name}/recover", Change: true,
			Body: api.RecoverVMArgs{}, Answer: api.RecoveredVM{},
			Right:   right(authz.Revert, api.KindVM),
			Summary: "Replace the lost disks of a VM with their newest usable copies",
			Description: "It also needs the permissions of the promotion or restore that it starts. If a user has to choose a copy, " +
				"the error is a conflict on the field from, with one detail for each choice."}, recoverVM),
	}
}

func inTenant(r service.Request, tenant string) bool {
	return r.Tenant() == "*" || r.Tenant() == tenant
}

func listOf(copies []*inventory.Copy) api.DataCopies {
	list := api.DataCopies{Items: []api.DataCopy{}, Truncated: len(copies) > api.DataCopiesMax}
	for _, c := range copies[:min(len(copies), api.DataCopiesMax)] {
		list.Items = append(list.Items, c.Shown())
	}
	return list
}

func listCopies(r service.Request, in *vmInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	known := inventory.New(view, r.Now())
	vm := fsm.VMs.Get(view, api.Key(r.Tenant(), in.Name))
	if vm == nil {
		return listCopiesOfDeleted(r, known, in.Name)
	}
	all := known.Of(vm)
	list := listOf(Visible(r, all))
	list.LostDisks = disksToRecover(view, known, vm)
	if len(list.LostDisks) > 0 {
		list.Notes = append(list.Notes, warning("disks_lost", vm, "cannot read %s", disksText(list.LostDisks)).String())
	} else if host := onlyHost(r.Evidence(r.Context(), view), all); host != "" {
		note := warning("copies_on_one_node", vm, "has its disks and all copies that a recovery would use on node %s", host)
		list.Notes = append(list.Notes, note.String())
	}
	list.Hints = cmdline.Hints(list.Notes)
	return r.Answer(list)
}

// disksToRecover is empty while a disk only waits to be unlocked. vm recover still works then, e.g. after the loss of the key.
func disksToRecover(view *fsm.View, known *inventory.Inventory, vm *api.VM) []string {
	if pool, _ := inventory.LockedDisk(view, vm); pool != "" {
		return nil
	}
	return diskNames(known.LostDisks(vm))
}

func listCopiesOfDeleted(r service.Request, known *inventory.Inventory, name string) error {
	var copies []*inventory.Copy
	for _, vm := range known.Owners(r.Tenant()) {
		if vm.Name == name {
			copies = append(copies, Visible(r, known.Of(vm))...)
		}
	}
	if len(copies) == 0 {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, api.Key(r.Tenant(), name))
	}
	list := listOf(copies)
	list.Notes = []string{"vm " + name + " does not exist in this region; these copies of it are left"}
	return r.Answer(list)
}

func listUnowned(r service.Request, _ *listInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	all := inventory.New(view, r.Now()).Unowned()
	homeless := func(c *inventory.Copy) bool { return fsm.Tenants.Get(view, c.Tenant) == nil && r.ClusterAdmin() }
	all = slices.DeleteFunc(all, func(c *inventory.Copy) bool { return !inTenant(r, c.Tenant) && !homeless(c) })
	return r.Answer(listOf(Visible(r, all)))
}

func byPriority(view *fsm.View) []*api.VM {
	return slices.SortedStableFunc(fsm.VMs.All(view), func(a, b *api.VM) int { return b.Priority - a.Priority })
}

func listLost(r service.Request, _ *listInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	if r.Tenant() != "*" && fsm.Tenants.Get(view, r.Tenant()) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, r.Tenant()).Do("[[see: %s]]", cmdline.New("tenant list"))
	}
	known := inventory.New(view, r.Now())
	list := api.LostVMs{Items: []api.LostVM{}}
	elsewhere := 0
	for _, vm := range byPriority(view) {
		lost := disksToRecover(view, known, vm)
		switch {
		case len(lost) == 0 || fsm.IsTestVM(view, vm) || !r.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed:
		case inTenant(r, vm.Tenant):
			list.Items = append(list.Items, api.LostVM{Tenant: vm.Tenant, VM: vm.Name, Disks: lost})
		default:
			elsewhere++
		}
	}
	if elsewhere > 0 && !r.TenantBound() {
		list.Notes = append(list.Notes, fmt.Sprintf("VMs of other tenants have lost disks too (%d); to include them, add --all-tenants",
			elsewhere))
	}
	list.Hints = cmdline.Hints(list.Notes)
	return r.Answer(list)
}

// ReadOnlyStoreNotes names the stores whose list of backups may be outdated, e.g. after a cluster restore.
func ReadOnlyStoreNotes(c service.Caller, view *fsm.View) (notes []string) {
	for _, store := range inventory.UnlistedStores(view) {
		if c.Sees(api.KindBackupStore, store) {
			notes = append(notes, fmt.Sprintf("store %s is read-only, and may have newer backups than this cluster knows; to list them, run: "+
				"debvisor backup-store attach %[1]s --recovery-key FILE", store))
		}
	}
	return notes
}
