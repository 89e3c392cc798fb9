package httpd

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/backup"
	"github.com/debvisor/debvisor/internal/service/copies"
)

// recoveryKeyMax is the size of a recovery key file.
const recoveryKeyMax = 4 << 10

type backupInput struct {
	WriteOptions
	Name   string `path:"name" maxLength:"63" doc:"name of the backup"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the backup"`
}

type tenantChangeInput struct {
	WriteOptions
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the backups"`
}

type backupStatusInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VMs, or * for all"`
}

func (s *Server) registerBackups() error {
	post := func(path, kind string, verb authz.Verb, body, answer any, summary string) route {
		scope := authz.ScopeTenant
		if kind == api.KindBackupStore {
			scope = authz.ScopeCluster
		}
		return route{method: http.MethodPost, path: path, right: authz.Right{Verb: verb, Kind: kind, Scope: scope}, change: true,
			class: classChange, body: body, bytes: VerbBytesMax, answer: answer, summary: summary}
	}
	const one, store = "/v1/backups/{name}", "/v1/backup_stores/{name}"
	drop := post(one, api.KindBackup, authz.Delete, nil, nil, "Delete a backup")
	drop.method, drop.status = http.MethodDelete, http.StatusNoContent
	attach := post(store+"/attach", api.KindBackupStore, authz.Update, api.AttachArgs{}, api.Action{},
		"Open an existing backup store with its recovery key")
	attach.bytes = VerbBytesMax + recoveryKeyMax
	return errors.Join(
		handle(s, post("/v1/vms/{name}/backup", api.KindVM, authz.Backup, api.BackupArgs{}, api.Action{}, "Back up a VM"), (*exchange).backUpVM),
		handle(s, post(one+"/restore", api.KindBackup, authz.Restore, api.RestoreBackupArgs{}, api.Restored{},
			"Restore a backup to a VM, or one of its disks to a volume"), (*exchange).restoreBackup),
		handle(s, post(one+"/verify", api.KindBackup, authz.Verify, nil, api.Action{}, "Read and check all blocks of a backup"),
			func(x *exchange, in *backupInput) error {
				return x.submitTask(in.Plan, api.TaskVerifyBackup, api.KindBackup, api.Key(x.tenant, in.Name), struct{}{})
			}),
		handle(s, post(one+"/test", api.KindBackup, authz.Restore, nil, api.Action{}, "Restore a backup to a temporary VM and boot it"),
			(*exchange).testBackup),
		handle(s, drop, func(x *exchange, in *backupInput) error {
			return x.change(in.Plan, fsm.DropBackups.Entry(fsm.BackupDrop{Backups: []string{api.Key(x.tenant, in.Name)}}), x.nothing)
		}),
		handle(s, post("/v1/backup_prune", api.KindBackup, authz.Delete, api.PruneBackupsArgs{}, api.PrunedBackups{},
			"Delete the backups that no retention rule keeps"), (*exchange).pruneBackups),
		handle(s, route{method: http.MethodGet, path: "/v1/backup_status", answer: api.BackupStatus{},
			right:   authz.Right{Verb: authz.List, Kind: api.KindBackup, Scope: authz.ScopeTenant},
			summary: "Show the backup status of VMs and the size of the stores"}, (*exchange).backupStatus),
		handle(s, post(one+"/keep", api.KindBackup, authz.Delete, api.KeepBackupArgs{}, api.Backup{}, "Mark a backup so that nothing deletes it"),
			(*exchange).keepBackup),
		handle(s, post(one+"/release", api.KindBackup, authz.Delete, nil, api.Backup{}, "Allow a kept backup to be deleted again"),
			func(x *exchange, in *backupInput) error { return x.markBackup(in, fsm.BackupKeep{}) }),
		handle(s, post(one+"/copy", api.KindBackup, authz.Restore, api.CopyBackupArgs{}, api.Action{}, "Copy a backup to another store"),
			(*exchange).copyBackup),
		handle(s, route{method: http.MethodGet, path: "/v1/backup_newest", answer: api.NewestBackups{},
			right:   authz.Right{Verb: authz.List, Kind: api.KindBackup, Scope: authz.ScopeTenant},
			summary: "Choose the newest usable backup of each selected VM"}, (*exchange).newestBackups),
		handle(s, attach, (*exchange).attachStore),
		handle(s, post(store+"/maintain", api.KindBackupStore, authz.Update, api.MaintainArgs{}, api.Action{},
			"Scrub a backup store, collect its garbage, or rotate its keys"), func(x *exchange, in *namedInput) error {
			var body api.MaintainArgs
			if err := x.decodeOptional(&body); err != nil {
				return err
			}
			body.Attach, body.TakeOver = false, false
			if err := backup.CheckMaintenance(x.s.cfg.Cluster.State().Read(), &body); err != nil {
				return err
			}
			return x.submitTask(in.Plan, api.TaskMaintainStore, api.KindBackupStore, in.Name, body)
		}))
}

func (x *exchange) backUpVM(in *vmInput) error {
	var body api.BackupArgs
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := body.Validate(); err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	if vm := fsm.VMs.Get(view, api.Key(x.tenant, in.Name)); vm != nil && fsm.LostWithHost(view, vm) {
		return api.Errorf(api.CodeConflict, "disk %s is lost, or its node is unreachable", fsm.UnreachableDisk(view, vm)).
			On(api.KindVM, api.Key(x.tenant, in.Name)).Do("[[see: %s]]", cmdline.New("why vm/%s", in.Name))
	}
	if vm := fsm.VMs.Get(view, api.Key(x.tenant, in.Name)); vm != nil && body.Safety && fsm.LostInLiveHost(view, vm) {
		return api.Errorf(api.CodeConflict, "has a disk that cannot be read").On(api.KindVM, api.Key(x.tenant, in.Name))
	}
	if body.Policy != "" { // it would push the policy's own backups out of retention
		if err := x.alsoMay(x.verb(authz.Update), api.KindBackupPolicy, x.tenant, body.Policy); err != nil {
			return err
		}
		policy := fsm.BackupPolicies.Get(view, api.Key(x.tenant, body.Policy))
		if err := backup.MayAddTo(caller{x}, view, policy, fsm.VMs.Get(view, api.Key(x.tenant, in.Name))); err != nil {
			return err
		}
	}
	return x.guestTask(in.Plan, in.Name, api.TaskBackup, body)
}

// planRestore also checks that the caller may read the VM in the backup, and create what the restore creates.
func (x *exchange) planRestore(name string, args api.RestoreBackupArgs) (plan fsm.BackupRestore, notes []api.Note, _ error) {
	args.Hypervisor = strings.ToLower(args.Hypervisor)
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return plan, nil, err
	}
	if b := fsm.Backups.Get(view, api.Key(x.tenant, name)); b != nil {
		if err := x.mayAs(api.KindVM, b.VM, b.Labels, authz.Read); err != nil {
			return plan, nil, err
		}
	}
	plan, notes, refusal := fsm.PreviewRestore(view, api.Key(x.tenant, name), args)
	if plan.VM != nil {
		plan.VM.Labels = fsm.Selectable(view, plan.VM).Labels
	}
	switch {
	case refusal != nil:
		return plan, nil, refusal
	case plan.Volume != nil:
		return plan, notes, x.mayAs(api.KindVolume, plan.Volume.Name, plan.Volume.Labels, authz.Create)
	case plan.VM.Modified != 0:
		if err := x.alsoMay(x.verb(authz.Revert), api.KindVM, x.tenant, plan.VM.Name); err != nil {
			return plan, nil, err
		}
	}
	if err := x.mayAs(api.KindVM, plan.VM.Name, plan.VM.Labels, authz.Create); err != nil {
		return plan, nil, err
	}
	id := cmp.Or(plan.VM.ID, fsm.Backups.Get(view, plan.Backup).VMID) // the MACs that the cluster chose follow from its former ID
	notes = append(notes, service.LimitGrants(caller{x}, view, fsm.VMs.Get(view, api.Key(x.tenant, plan.VM.Name)), plan.VM, id)...)
	vm := *plan.VM
	if err := x.mayCreateForm(view, plan.Form, &vm); err != nil {
		return plan, nil, err
	}
	vm.ID = id
	put, err := fsm.VMs.Put(&vm)
	if x.reverts = true; err == nil {
		err = x.mayReach(&put)
	}
	return plan, notes, err
}

func (x *exchange) restoreBackup(in *backupInput) error {
	var body api.RestoreBackupArgs
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	plan, notes, err := x.planRestore(in.Name, body)
	if err != nil {
		return err
	}
	warnings, err := copies.CheckRestore(caller{x}, x.s.cfg.Cluster.State().Read(), &plan)
	if err != nil {
		return err
	}
	x.notes = append(warnings, plannote.About(notes, api.KindBackup, plan.Backup)...)
	return x.change(in.Plan, fsm.RestoreBackup.Entry(plan), func(fsm.Outcome) error {
		done := api.Restored{Notes: plannote.Lines(x.notes), Volumes: []string{}}
		done.Hints = cmdline.Hints(done.Notes)
		if plan.Volume != nil {
			done.Volumes = append(done.Volumes, plan.Volume.Name)
		} else if done.VM = fsm.VMs.Get(x.s.cfg.Cluster.State().Read(), api.Key(x.tenant, plan.VM.Name)); done.VM != nil {
			for _, d := range done.VM.Disks {
				done.Volumes = append(done.Volumes, d.Volume)
			}
		}
		return x.answer(http.StatusOK, done)
	})
}

func (x *exchange) testBackup(in *backupInput) error {
	if _, _, err := x.planRestore(in.Name, api.RestoreBackupArgs{Name: x.derivedName("restore-test"), NoNetwork: true}); err != nil {
		return err
	}
	return x.submitTask(in.Plan, api.TaskTestBackup, api.KindBackup, api.Key(x.tenant, in.Name), struct{}{})
}

// permitted reports whether the caller may do that to a stored object.
func (x *exchange) permitted(verb authz.Verb, kind, tenant, name string) bool {
	decision, err := x.decide(verb, kind, tenant, name)
	return err == nil && decision.Allowed
}

func (x *exchange) pruneBackups(in *tenantChangeInput) error {
	var body api.PruneBackupsArgs
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := body.Validate(); err != nil {
		return err
	}
	if body.Retention == (api.Retention{}) {
		return api.Invalid("keep_last", "no retention rule is set").Allow("at least one of the keep rules")
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	named := func(b *api.Backup) bool { return body.VM == "" || b.VM == body.VM }
	if vm := fsm.VMs.Get(view, api.Key(x.tenant, body.VM)); vm != nil { // not those of another VM that had its name
		named = func(b *api.Backup) bool { return fsm.VMOfBackup(view, b) == vm }
	}
	keys := fsm.ExpiredBackups(view, x.tenant, body.Retention, x.now(), func(b *api.Backup) bool {
		return named(b) && (body.Store == "" || b.Store == body.Store) &&
			x.permitted(x.verb(authz.Delete), api.KindBackup, b.Tenant, b.Name)
	})
	done := api.PrunedBackups{Backups: []string{}, More: len(keys) > fsm.OperationsMax}
	for _, key := range keys[min(len(keys), fsm.OperationsMax):] {
		x.notes = append(x.notes, plannote.Info(plannote.DataDeleted, "backup %s is deleted permanently, by a further request", key).
			On(api.KindBackup, key))
	}
	keys = keys[:min(len(keys), fsm.OperationsMax)]
	for _, key := range keys {
		_, name := api.SplitKey(key)
		done.Backups = append(done.Backups, name)
	}
	return x.change(in.Plan, fsm.DropBackups.Entry(fsm.BackupDrop{Backups: keys, Retention: true}),
		func(fsm.Outcome) error { return x.answer(http.StatusOK, done) })
}

func (x *exchange) backupStatus(*backupStatusInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	includes := func(tenant string) bool { return x.tenant == tenant || x.tenant == allTenants }
	return x.answer(http.StatusOK, backup.Status(caller{x}, view, includes))
}

func (x *exchange) attachStore(in *namedInput) error {
	var body api.AttachArgs
	if err := x.decode(&body); err != nil {
		return err
	}
	if n := len(body.RecoveryKey); n == 0 || n > recoveryKeyMax {
		return api.Invalid("recovery_key", "has %d bytes", n).Allow("the content of a recovery key file, at most %d bytes", recoveryKeyMax)
	}
	if body.Store != nil {
		body.Store.Name = in.Name
		input.Normalize(body.Store)
		if err := x.checkLabels(api.KindBackupStore, in.Name, body.Store.Labels); err != nil {
			return err
		}
		if err := x.admitObject(x.s.resources[api.KindBackupStore], body.Store); err != nil {
			return err
		}
	}
	sealed := fsm.SecretStore{Ciphertext: []byte("?"), DataKey: []byte("?"), KeyID: "?"}
	if !in.Plan {
		if x.s.cfg.Secrets == nil {
			return api.Errorf(api.CodeUnavailable, "this node cannot encrypt secrets")
		}
		ctx, cancel := context.WithTimeout(x.ctx(), ProposeTimeout)
		defer cancel()
		var err error
		if sealed, err = x.s.cfg.Secrets.Seal(ctx, fsm.RecoverySecret(in.Name), x.requestID, []byte(body.RecoveryKey)); err != nil {
			return err
		}
	}
	entry := fsm.AttachBackupStore.Entry(fsm.StoreAttach{Name: in.Name, Store: body.Store, Task: x.derivedName("task"),
		TakeOver:    body.TakeOver,
		RecoveryKey: fsm.Sealed{Ciphertext: sealed.Ciphertext, DataKey: sealed.DataKey, KeyID: sealed.KeyID}})
	return x.change(in.Plan, entry, func(out fsm.Outcome) error {
		return x.answer(http.StatusOK, api.Action{Task: filterTask(x, fsm.Tasks.Get(x.s.cfg.Cluster.State().Read(), out.Key))})
	})
}

// backupWentWrong notifies the tenant of a backup that failed, is damaged, or did not pass its restore test.
func backupWentWrong(before, after *api.Backup) []*told {
	var text string
	switch {
	case before == nil || after == nil:
		return nil
	case after.State == api.BackupFailed && before.State != after.State && after.Policy != "": // a user hears of their own task
		text = "failed: " + after.Reason
	case after.Damage != "" && before.Damage == "":
		text = "is damaged: " + after.Damage
	case after.Test != nil && !after.Test.Passed && (before.Test == nil || !before.Test.Time.Equal(after.Test.Time)):
		text = "failed its restore test: " + after.Test.Detail
	default:
		return nil
	}
	key := api.Key(after.Tenant, after.Name)
	return []*told{{tenant: after.Tenant, Notice: api.Notice{Event: api.NoticeBackupFailed, Level: api.NoticeError, Kind: api.KindBackup,
		Object: key, Text: "backup " + key + " " + text, Next: "see: debvisor backup status"}}}
}
