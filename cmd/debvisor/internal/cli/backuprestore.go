package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// restoring is a restore from the command line.
type restoring struct {
	taskFlags
	args          api.RestoreBackupArgs
	yes, noSafety bool

	selection api.BackupSelection
	labels    []string
}

func restoreBackupCommand(a *app) *cobra.Command {
	var r restoring
	cmd := &cobra.Command{Use: "restore [NAME]", Short: "Restore VMs or one disk from backups",
		Long: `Restores a backup to a new VM, which stays stopped unless you give --start.
If the original still exists, the copy gets new MAC and IP addresses. If it was
deleted, its separate volumes are restored too, and the current ones are kept
as NAME-before-restore; --name restores a copy and leaves them alone.

Instead of a backup, you can select VMs with --vm, --vms, --lost or --missing.
Each is restored from its newest good backup, and those that fail are listed.
After a failure, prefer "debvisor vm recover", which also considers standbys.

--replace restores in place, also after a rename. The VM must be stopped, or
lost with its host. It is backed up first if possible, and the replaced disks go
to the trash. It keeps its labels, and the disks that the backup does not hold.

--live starts the VM immediately and restores its disks while it runs. It needs
a local directory pool. For another pool, restore with --pool and then move the
volumes with "debvisor volume move".`,
		Example: "  debvisor backup restore web-20270104-020000 --name web-copy --start\n" +
			"  debvisor backup restore web-20270104-020000 --replace\n  debvisor backup restore web-20270104-020000 --disk data\n" +
			"  debvisor backup restore --vm web --replace --start\n  debvisor backup restore --vms tier=gold --missing --start",
		Args: r.checkArgs, ValidArgsFunction: a.completeArgs(backups())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 {
			return r.runNewest(ctx, a, c)
		}
		done, err := r.start(ctx, a, c, args[0])
		if err != nil || done == nil {
			return err
		}
		return r.finish(ctx, a, c, done)
	})
	r.selectionFlags(a, cmd)
	r.flags(cmd)
	f := cmd.Flags()
	f.StringVar(&r.args.Disk, "disk", "", "restore only this disk, to a new volume")
	f.StringVar(&r.args.Hypervisor, "hypervisor", "", "run the VM on kvm or xen (default: its former hypervisor, if a node has it)")
	f.BoolVar(&r.args.Live, "live", false, "start the VM immediately, and restore its disks while it runs")
	f.StringVar(&r.args.Name, "name", "", "name of the VM or volume (default: the VM's former name)")
	f.StringVar(&r.args.Network, "network", "", "connect all interfaces to this network")
	f.BoolVar(&r.args.NewAddresses, "new-addresses", false, "replace the addresses and MACs that other VMs have taken")
	firstBootFlag(cmd, &r.args.SkipFirstBoot)
	f.BoolVar(&r.args.NoNetwork, "no-network", false, "restore the VM without network interfaces")
	f.BoolVar(&r.noSafety, "no-safety-backup", false, "with --replace, do not back up the VM first")
	f.StringVar(&r.args.Node, "node", "", "pin the VM, or put the volume, on this node")
	f.StringVar(&r.args.Pool, "pool", "", "put all disks in this pool (default: their former pools)")
	f.BoolVar(&r.args.Replace, "replace", false, "replace the disks and definition of the existing VM")
	f.BoolVar(&r.args.Salvage, "salvage", false, "take damaged blocks from another store's copy, or else write zeros and list them")
	f.BoolVar(&r.args.Start, "start", false, "start the VM once its disks are restored")
	f.BoolVarP(&r.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.MarkFlagsMutuallyExclusive("network", "no-network")
	cmd.MarkFlagsMutuallyExclusive("disk", "live")
	_ = cmd.RegisterFlagCompletionFunc("node", a.completeNames(nodes()))
	_ = cmd.RegisterFlagCompletionFunc("pool", a.completeNames(pools()))
	return cmd
}

// start begins a restore. It returns nil if that was only planned, or declined.
func (r *restoring) start(ctx context.Context, a *app, c *client.Client, name string) (done *api.Restored, err error) {
	if !r.plan && (r.args.Replace || a.asking && !r.yes) {
		if ok, err := r.prepare(ctx, a, c, name); err != nil || !ok {
			return nil, err
		}
	}
	planned, err := r.do(a, func(o ...client.Option) (err error) {
		done, err = c.RestoreBackup(ctx, a.tenantName(), name, r.args, o...)
		return err
	})
	if err != nil || planned {
		return nil, err
	}
	notes := plannote.FromLines(plannote.Other, done.Notes)
	a.reportNotes(plannote.Warnings(notes))
	notes = slices.DeleteFunc(notes, func(note api.Note) bool { return note.Severity == api.SeverityWarning })
	a.renderNotes(a.errOut, "", notes...)
	return done, nil
}

// finish waits for a restore, and reports its result.
func (r *restoring) finish(ctx context.Context, a *app, c *client.Client, done *api.Restored) error {
	what := "volume " + cmp.Or(append(done.Volumes, "")...)
	if done.VM != nil {
		what = "vm " + done.VM.Name
	}
	if !r.wait {
		return a.result(done, "%s is being restored", what)
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if done.VM != nil {
		if err := a.waitPlaced(ctx, c, done.VM); err != nil {
			return err
		}
	}
	for _, volume := range done.Volumes {
		row, err := a.waitVolume(ctx, c, a.tenantName(), volume)
		if err != nil {
			return fmt.Errorf("%s is not restored yet, and its node keeps trying: %w", what, err)
		}
		a.noteSalvage(row)
	}
	if done.VM == nil || !done.VM.On() {
		return a.result(done, "%s is restored", what)
	}
	row, err := a.waitVM(ctx, c, a.tenantName(), done.VM.Name, api.InstanceRunning)
	if err != nil {
		return fmt.Errorf("%s is restored, but not running yet: %w", what, err)
	}
	if r.args.Live && !r.args.Salvage {
		return a.result(done, "%s is running%s, and its disks are still being restored; watch them with: debvisor volume list --watch",
			what, onNode(row)+simulatedNote(row))
	}
	return a.result(done, "%s is restored and running%s", what, onNode(row)+simulatedNote(row))
}

// waitPlaced blocks until a VM has a node, and fails if none has room for it.
func (a *app) waitPlaced(ctx context.Context, c *client.Client, vm *api.VM) error {
	for o, began := (client.ReadOptions{}), a.now(); ; {
		row, index, err := a.pollVM(ctx, c, vm.Tenant, vm.Name, o)
		if err != nil || row.node() != "" || len(vm.Disks) == 0 {
			return err
		}
		if ctx.Err() != nil || patienceOf(row) > 0 && a.now().Sub(began) > noPlaceWait {
			return notThere(vm.Name, vm.Tenant, row, row.reason())
		}
		o.Index, o.Wait = index, waitRound
	}
}

// prepare asks for consent if the restore replaces anything, and takes the safety backup. It reports whether to continue.
func (r *restoring) prepare(ctx context.Context, a *app, c *client.Client, name string) (bool, error) {
	var plan api.Plan
	if _, err := c.RestoreBackup(ctx, a.tenantName(), name, r.args, client.AsPlan(&plan)); err != nil {
		return false, err
	}
	b, err := backups().get(ctx, c, a.tenantName(), name, client.ReadOptions{})
	if err != nil {
		return false, err
	}
	vm, question := "", "replace these volumes"
	for _, change := range plan.Changes {
		if change.Kind == api.KindVM && len(change.Before) > 0 {
			_, vm = api.SplitKey(change.Key)
			question = "replace the disks of vm " + clean(vm)
		}
	}
	if !r.yes && (vm != "" || len(plan.Trashed) > 0) {
		if ok, err := a.confirmNotes(&plan, question+" with those of "+slotText(b.Time)+"?"); err != nil || !ok {
			return false, err
		}
	}
	a.reportWarnings(&plan)
	if err := a.consentToPlans(); err != nil {
		return false, err
	}
	if vm == "" || r.noSafety {
		return true, nil
	}
	return r.saveCurrent(ctx, a, c, vm, b.Store, &plan)
}

// saveCurrent takes the safety backup. If the disks or the store do not allow one, the restore continues as long as the
// replaced volumes stay in the cluster.
func (r *restoring) saveCurrent(ctx context.Context, a *app, c *client.Client, vm, store string, plan *api.Plan) (bool, error) {
	safety, err := a.backUp(ctx, c, &taskFlags{waiting: r.waiting}, vm, api.BackupArgs{Store: store, Safety: keepsForm(plan)})
	if err == nil {
		a.notef("the current state of vm %s was saved in backup %s", vm, safety.Name)
		return true, nil
	}
	interrupted := ctx.Err() != nil || errors.Is(err, errTaskCanceled) || api.AsError(err).Kind == api.KindTask
	if interrupted || api.CodeOf(err) == api.CodeForbidden || !keepsForm(plan) && len(plan.Trashed) == 0 {
		return false, fmt.Errorf("nothing was restored, because the safety backup failed (skip it with --no-safety-backup): %w", err)
	}
	a.notef("%sthe safety backup of vm %s is skipped: %s", api.PlanWarning, vm, clean(err.Error()))
	if r.yes {
		return true, nil
	}
	return a.confirm("restore without a safety backup?", true)
}

// keepsForm reports whether a restore keeps the replaced volumes even without a trash.
func keepsForm(plan *api.Plan) bool {
	return slices.ContainsFunc(plan.Changes, func(c api.Change) bool {
		var v api.Volume
		return c.Kind == api.KindVolume && json.Unmarshal(c.After, &v) == nil && v.Restored()
	})
}
