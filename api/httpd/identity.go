package httpd

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

func (s *Server) registerIdentity() error {
	verb := func(name string, v authz.Verb) route {
		return route{method: http.MethodPost, path: "/v1/vms/{name}/" + name,
			right:  authz.Right{Verb: v, Kind: api.KindVM, Scope: authz.ScopeTenant},
			change: true, bytes: VerbBytesMax, answer: api.VM{}}
	}
	rename, clone := verb("rename", authz.Update), verb("clone", authz.Read)
	rename.body, rename.summary = api.RenameArgs{}, "Rename a VM or its disks"
	rename.about = "The VM's own volumes and its snapshots are renamed with it. A new VM name needs the permissions to delete the " +
		"old name and to create the new one."
	clone.body, clone.summary, clone.status = api.CloneArgs{}, "Clone a VM", http.StatusCreated
	clone.about = "The clone gets its own ID, MACs, addresses and host name. " +
		"If the source has booted, the clone does not run the commands of the first boot again. " +
		"Needs the permissions to create it and to read the source's volumes."
	return errors.Join(handle(s, rename, (*exchange).rename), handle(s, clone, (*exchange).clone))
}

func (x *exchange) rename(in *vmInput) error {
	body := fsm.VMRename{Tenant: x.tenant, Name: in.Name}
	if err := x.decode(&body.RenameArgs); err != nil {
		return err
	}
	if err := x.mayRename(&body); err != nil {
		return err
	}
	return x.change(in.Plan, fsm.RenameVM.Entry(body), func(out fsm.Outcome) error {
		return x.stored(http.StatusOK, x.s.resources[api.KindVM], api.Key(x.tenant, cmp.Or(body.To, in.Name)), out)
	})
}

// mayRename checks a rename. Rules go by name, so a new name needs the permissions to delete and to create.
// The renamed VM is remembered for later operations of the same request.
func (x *exchange) mayRename(in *fsm.VMRename) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	if err := x.alsoMay(x.verb(authz.Update), api.KindVM, in.Tenant, in.Name); err != nil {
		return err
	}
	key := api.Key(in.Tenant, in.Name)
	have := fsm.VMs.Get(view, key)
	if have == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, key)
	}
	vm, refusal := fsm.Renamed(view, have, in.RenameArgs)
	if refusal != nil {
		return refusal.OnMissing(api.KindVM, key)
	}
	if x.renamed == nil {
		x.renamed = map[string]*api.VM{}
	}
	if x.renamed[api.Key(vm.Tenant, vm.Name)] = vm; vm.Name == have.Name {
		return nil
	}
	if err := x.alsoMay(x.verb(authz.Delete), api.KindVM, in.Tenant, in.Name); err != nil {
		return err
	}
	return x.allowedAs(x.verb(authz.Create), api.KindVM, in.Tenant, vm.Name, &draft{makes: true, labels: vm.Labels})
}

func (x *exchange) clone(in *vmInput) error {
	var body api.CloneArgs
	if err := x.decode(&body); err != nil {
		return err
	}
	view, source, err := x.freshVM(in.Name)
	if err != nil {
		return err
	}
	vm := source.CloneAs(body.Name, cmp.Or(body.Clone, api.CloneFull))
	for i := 0; i < len(vm.Disks) && body.Snapshot != ""; i++ {
		vm.Disks[i].Snapshot = api.SnapshotName(source.Name, body.Snapshot)
	}
	for i, d := range vm.Disks {
		v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Source))
		if v != nil && !fsm.AllowsStorage(view, vm.Tenant, api.KindPool, v.Pool) {
			vm.Disks[i].Pool = fsm.TenantPool(view, vm.Tenant, func(*api.Pool) bool { return true })
		}
	}
	copied, booted := vm, source.HasBooted(fsm.Instances.Get(view, source.ID))
	if booted && body.SkipFirstBoot == nil && source.CloudInit != nil && source.CloudInit.UserDataType == api.UserDataTypeIgnition {
		return api.Errorf(api.CodeConflict, "uses Ignition, which runs only once, so a clone would have its host name, "+
			"machine ID and SSH host keys").
			On(api.KindVM, api.Key(source.Tenant, source.Name)).
			Do("create a new VM from its image; for such an exact copy, add --skip-first-boot").
			Unless("skip_first_boot", "create a new VM from its image, or skip the first boot for such an exact copy")
	}
	skipped := vm.SkipFirstBoot(body.SkipFirstBoot, booted)
	if !booted { // otherwise cloud-init has left the user-data on the disks
		copied = vm
	}
	if body.Start {
		vm.Power = api.PowerOn
	}
	x.notes = service.LimitGrants(caller{x}, view, nil, &vm, "")
	if skipped {
		x.notes = append(x.notes, vm.FirstBootSkipped().On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
	if vm.CPUWeight > api.CPUWeightDefault { // not even an administrator's clone inherits it
		vm.CPUWeight = 0
	}
	if err := vm.Validate(); err != nil {
		return api.AsError(err).OnMissing(api.KindVM, api.Key(vm.Tenant, vm.Name))
	}
	if err := x.mayAs(api.KindVM, vm.Name, vm.Labels, authz.Create); err != nil {
		return err
	}
	if err := x.mayCopyValues(source, &copied); err != nil {
		return err
	}
	if vm.CloudInit != nil && vm.CloudInit.Network != source.CloudInit.Network {
		x.notes = append(x.notes, plannote.Info("cloud_init",
			"the cloud-init network configuration is not copied, because it names a MAC or a static address"))
	}
	entry, err := fsm.VMs.Put(&vm)
	if err != nil {
		return err
	}
	return x.change(in.Plan, entry, func(out fsm.Outcome) error {
		return x.stored(http.StatusCreated, x.s.resources[api.KindVM], api.Key(vm.Tenant, vm.Name), out)
	})
}

// byIdentity regroups the changes of a plan by ID instead of by key. A rename becomes one update under the
// new key, and an object that replaces another one under the same key becomes a deletion and a creation.
func byIdentity(changes []api.Change) []api.Change {
	out, at := make([]api.Change, 0, len(changes)), map[string]int{}
	of := func(c *api.Change, id string) *api.Change {
		if _, ok := at[c.Kind+id]; !ok {
			at[c.Kind+id], out = len(out), append(out, api.Change{Kind: c.Kind, Key: c.Key})
		}
		return &out[at[c.Kind+id]]
	}
	for _, c := range changes {
		if c.Kind != api.KindVM && c.Kind != api.KindVolume && c.Kind != api.KindSnapshot {
			out = append(out, c)
			continue
		}
		was, is := service.Sides[api.Meta](&c)
		if len(c.Before) > 0 {
			of(&c, was.ID).Before = c.Before
		}
		if len(c.After) > 0 {
			one := of(&c, is.ID)
			one.Key, one.After = c.Key, c.After
		}
	}
	return out
}
