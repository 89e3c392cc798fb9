package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// restoring is a restore from the command line.
type restoring struct {
	taskFlags
	args          api.RestoreBackupArgs
	yes, noSafety bool
}

func restoreBackupCommand(a *app) *cobra.Command {
	var r restoring
	cmd := &cobra.Command{Use: "restore NAME", Short: "Restore a VM or one disk from a backup",
		Long: `Restores a backup to a new VM, which stays stopped unless you give --start.
If the original still exists, the copy gets new MAC and IP addresses.

--replace restores in place. The VM must be stopped. It is backed up first, and
its current disks go to the trash.

--live starts the VM immediately and restores its disks while it runs. It needs
a local directory pool. For another pool, restore with --pool and then move the
volumes with "debvisor volume move".`,
		Example: "  debvisor backup restore web-20270104-020000 --name web-copy --start\n" +
			"  debvisor backup restore web-20270104-020000 --replace\n  debvisor backup restore web-20270104-020000 --disk data",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(backups()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error { return r.run(ctx, a, c, args[0]) })}
	r.flags(cmd)
	f := cmd.Flags()
	f.StringVar(&r.args.Disk, "disk", "", "restore only this disk, to a new volume")
	f.BoolVar(&r.args.Live, "live", false, "start the VM immediately, and restore its disks while it runs")
	f.StringVar(&r.args.Name, "name", "", "name of the VM or volume (default: the VM's former name)")
	f.StringVar(&r.args.Network, "network", "", "connect all interfaces to this network")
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

func (r *restoring) run(ctx context.Context, a *app, c *client.Client, name string) error {
	if r.args.Replace && !r.plan {
		if ok, err := r.prepareReplace(ctx, a, c, name); err != nil || !ok {
			return err
		}
	}
	var done *api.Restored
	planned, err := r.do(a, func(o ...client.Option) (err error) {
		done, err = c.RestoreBackup(ctx, a.tenantName(), name, r.args, o...)
		return err
	})
	if err != nil || planned {
		return err
	}
	for _, note := range done.Notes {
		a.notef("%s", clean(note))
	}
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
		if _, err := a.waitVolume(ctx, c, a.tenantName(), volume); err != nil {
			return fmt.Errorf("%s is not restored yet, and its node keeps trying: %w", what, err)
		}
	}
	if done.VM == nil || !done.VM.On() {
		return a.result(done, "%s is restored", what)
	}
	row, err := a.waitVM(ctx, c, a.tenantName(), done.VM.Name, api.InstanceRunning)
	if err != nil {
		return fmt.Errorf("%s is restored, but not running yet: %w", what, err)
	}
	if r.args.Live {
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

// prepareReplace asks for consent, and takes the safety backup. It reports whether to continue.
func (r *restoring) prepareReplace(ctx context.Context, a *app, c *client.Client, name string) (bool, error) {
	if _, err := c.RestoreBackup(ctx, a.tenantName(), name, r.args, client.AsPlan(&api.Plan{})); err != nil {
		return false, err
	}
	b, err := backups().get(ctx, c, a.tenantName(), name, client.ReadOptions{})
	if err != nil {
		return false, err
	}
	vm := cmp.Or(r.args.Name, b.VM)
	if _, err := getVM(ctx, c, a.tenantName(), vm, client.ReadOptions{}); api.CodeOf(err) == api.CodeNotFound {
		return true, nil
	}
	if !r.yes {
		if ok, err := a.confirm(fmt.Sprintf("replace the disks of vm %s with those of %s?", clean(vm), slotText(b.Time)),
			true); err != nil || !ok {
			return false, err
		}
	}
	if r.noSafety {
		return true, nil
	}
	safety, err := a.backUp(ctx, c, &taskFlags{waiting: r.waiting}, vm, api.BackupArgs{Store: b.Store})
	if err != nil {
		return false, fmt.Errorf("nothing was restored, because the safety backup failed (skip it with --no-safety-backup): %w", err)
	}
	a.notef("the current state of vm %s was saved in backup %s", vm, safety.Name)
	return true, nil
}
