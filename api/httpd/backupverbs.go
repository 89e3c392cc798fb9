package httpd

import (
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service/backup"
)

type newestBackupsInput struct {
	Tenant  string   `query:"tenant" maxLength:"63" doc:"tenant of the VMs"`
	VM      string   `query:"vm" maxLength:"63" doc:"only the VM with this name"`
	Labels  []string `query:"label,explode" maxItems:"64" doc:"only VMs with this label, as KEY=VALUE"`
	Lost    bool     `query:"lost" doc:"only VMs with a disk on a node that was confirmed off or removed, or whose restore has failed"`
	Missing bool     `query:"missing" doc:"only VMs that do not exist"`
	Store   string   `query:"store" maxLength:"63" doc:"use only the backups in this store"`
	Damaged bool     `query:"damaged" doc:"also use damaged backups"`
}

func (x *exchange) newestBackups(in *newestBackupsInput) error {
	selection := api.BackupSelection{VM: in.VM, Labels: map[string]string{}, Lost: in.Lost, Missing: in.Missing, Store: in.Store,
		Damaged: in.Damaged}
	for _, label := range in.Labels {
		key, value, _ := strings.Cut(label, "=")
		if key == "" || value == "" || selection.Labels[key] != "" {
			return api.Invalid("label", "is %q", api.CleanText(label, api.NameLengthMax)).Allow("KEY=VALUE, with each key once")
		}
		selection.Labels[key] = value
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, backup.Newest(caller{x}, view, x.tenant, selection))
}

func (x *exchange) keepBackup(in *backupInput) error {
	var body api.KeepBackupArgs
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	return x.markBackup(in, fsm.BackupKeep{Keep: true, Note: body.Note})
}

func (x *exchange) markBackup(in *backupInput, mark fsm.BackupKeep) error {
	mark.Backup = api.Key(x.tenant, in.Name)
	return x.change(in.Plan, fsm.KeepBackup.Entry(mark), func(fsm.Outcome) error {
		return x.answer(http.StatusOK, fsm.Backups.Get(x.s.cfg.Cluster.State().Read(), mark.Backup))
	})
}

func (x *exchange) copyBackup(in *backupInput) error {
	var body api.CopyBackupArgs
	if err := x.decode(&body); err != nil {
		return err
	}
	args := api.BackupArgs{Store: body.Store, Bandwidth: body.Bandwidth}
	if err := args.Validate(); err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	key := api.Key(x.tenant, in.Name)
	if b := fsm.Backups.Get(view, key); b != nil {
		if err := x.mayAs(api.KindVM, b.VM, b.Labels, authz.Backup); err != nil {
			return err
		}
		if policy := fsm.PolicyOfBackup(view, b); policy != nil {
			x.notes = []api.Note{plannote.Info("backup_retention", "the keep rules of backup policy %s also apply to the copy", policy.Name).
				On(api.KindBackup, key)}
			if err := backup.MayAddTo(caller{x}, view, policy, &api.VM{Meta: api.Meta{Tenant: b.Tenant, ID: b.VMID}}); err != nil {
				return err
			}
		}
	}
	return x.submitTask(in.Plan, api.TaskCopyBackup, api.KindBackup, key, args)
}

// mayCreateForm checks the firewalls and separate volumes that a restore creates or replaces. It then describes the new
// disks of vm as blank ones, because they read nothing from their image or source.
func (x *exchange) mayCreateForm(view *fsm.View, form *fsm.RestoreForm, vm *api.VM) error {
	if form == nil {
		return nil
	}
	for _, f := range form.Firewalls {
		if err := x.mayAs(api.KindFirewall, f.Name, f.Labels, authz.Create); err != nil {
			return err
		}
	}
	vm.Disks = slices.Clone(vm.Disks)
	for _, planned := range form.Volumes {
		v := planned.Volume
		d := &vm.Disks[slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Volume == v.Name })]
		*d = api.Disk{Name: d.Name, Pool: v.Pool, SizeBytes: v.SizeBytes}
		if planned.Own {
			continue
		}
		if err := x.mayAs(api.KindVolume, v.Name, v.Labels, authz.Create); err != nil {
			return err
		}
		if fsm.Volumes.Get(view, api.Key(x.tenant, v.Name)) == nil {
			continue
		}
		if err := x.alsoMay(x.verb(authz.Delete), api.KindVolume, x.tenant, v.Name); err != nil {
			return err
		}
	}
	return nil
}
