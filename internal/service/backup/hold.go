package backup

import (
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

type holdInput struct {
	service.WriteOptions
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
}

func routes() []service.Route {
	return []service.Route{service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/backup_hold", Change: true,
		Body: api.HoldArgs{}, Answer: api.HeldCopies{},
		Right:   authz.Right{Verb: authz.Delete, Kind: api.KindBackup, Scope: authz.ScopeTenant},
		Summary: "Hold all backups, snapshots and recovery points of a VM, or release them",
		Description: "It holds only the copies that exist now, in this region. For a VM with snapshots, it also needs the permission " +
			"snapshot."}, holdCopies)}
}

func holdCopies(r service.Request, in *holdInput) error {
	var args api.HoldArgs
	if err := r.Decode(&args); err != nil {
		return err
	}
	if err := api.CheckName("vm", args.VM); err != nil {
		return err
	}
	view, err := r.Read()
	if err != nil {
		return err
	}
	vm, backups := copiesToHold(r, view, args)
	if vm == nil && len(backups) == 0 && args.VMID == "" {
		return api.Errorf(api.CodeNotFound, "does not exist, and has no backups").On(api.KindVM, api.Key(r.Tenant(), args.VM))
	}
	inTrash := slices.ContainsFunc(backups, func(b *api.Backup) bool { return fsm.TrashOf(view, api.KindVM, b.Tenant, b.VMID) != nil })
	hold := fsm.CopiesHold{Release: args.Release, Note: args.Note}
	backups = slices.DeleteFunc(backups, func(b *api.Backup) bool { return !hold.Affects(view, b) })
	answer := api.HeldCopies{Backups: min(len(backups), api.HoldBackupsMax), More: len(backups) > api.HoldBackupsMax, InTrash: inTrash}
	var targets []service.Target
	for _, b := range backups[:answer.Backups] {
		hold.Backups = append(hold.Backups, api.Key(b.Tenant, b.Name))
		targets = append(targets, deleting(b))
	}
	if vm != nil {
		answer.VMID = vm.ID
		answer.Regions = regionsWithPoints(view, vm)
		for s := range fsm.Snapshots.By(view, "vm_id", vm.ID) {
			if hold.ChangesSnapshot(s) {
				hold.Snapshots = append(hold.Snapshots, api.Key(s.Tenant, s.Name))
				targets = append(targets, service.Target{Verb: authz.Snapshot, Kind: api.KindVM, Object: &vm.Meta})
			}
		}
	}
	if err := service.CheckTargets(r, targets...); err != nil {
		return err
	}
	answer.Snapshots = len(hold.Snapshots)
	return r.Change(in.WriteOptions, fsm.HoldCopies.Entry(hold), func(fsm.Outcome) error { return r.Answer(answer) })
}

// copiesToHold returns the VM, unless it is gone or hidden, and its backups. The oldest, which expire next, come first.
func copiesToHold(r service.Request, view *fsm.View, args api.HoldArgs) (vm *api.VM, backups []*api.Backup) {
	if args.VMID == "" {
		vm = fsm.VMs.Get(view, api.Key(r.Tenant(), args.VM))
	}
	if vm != nil && !r.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed {
		return nil, nil
	}
	ids := []string{args.VMID}
	if args.VMID == "" {
		ids = idsOnceNamed(r, view, args.VM) // a new VM may have the name of a deleted one
	}
	if vm != nil {
		ids = slices.Concat(ids, fsm.BackupRelatives(view)(vm), []string{vm.ID})
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		for _, b := range fsm.BackupsOf(view, r.Tenant(), id) {
			if of := fsm.VMOfBackup(view, b); args.VMID != "" || of == vm || of == nil {
				backups = append(backups, b)
			}
		}
	}
	slices.SortStableFunc(backups, func(a, b *api.Backup) int { return a.Time.Compare(b.Time) })
	return vm, backups
}

func idsOnceNamed(r service.Request, view *fsm.View, name string) (ids []string) {
	for b := range fsm.Backups.Prefix(view, r.Tenant()+"/") {
		if b.VM == name && !slices.Contains(ids, b.VMID) && r.Sees(api.KindBackup, api.Key(b.Tenant, b.Name)) {
			ids = append(ids, b.VMID)
		}
	}
	return ids
}

func regionsWithPoints(view *fsm.View, vm *api.VM) []string {
	rep := fsm.ReplicationOf(view, vm.ID)
	if rep == nil || rep.Role != api.RoleOwner {
		return nil
	}
	if plan := fsm.RecoveryPlans.Get(view, api.Key(rep.Tenant, rep.Name)); plan != nil {
		return plan.To
	}
	return nil
}
