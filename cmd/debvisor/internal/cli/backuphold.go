package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func holdCopiesCommand(a *app) *cobra.Command {
	var ch change
	var in api.HoldArgs
	cmd := &cobra.Command{Use: "hold VM", Short: "Keep all existing copies of a VM during an incident",
		Long: `Keeps the backups, snapshots and recovery points that a VM has now, also in
other regions, until "debvisor backup release --vm VM". Later copies expire as
usual.`,
		Example: "  debvisor backup hold web --note \"ransomware, ticket 4711\"",
		Args:    exactly("VM"), ValidArgsFunction: a.completeArgs(vms())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		in.VM = args[0]
		return a.holdCopies(ctx, c, &ch, in)
	})
	ch.flags(cmd)
	cmd.Flags().StringVar(&in.Note, "note", "", "reason for the hold")
	return cmd
}

func releaseBackupCommand(a *app) *cobra.Command {
	var ch change
	in := api.HoldArgs{Release: true}
	cmd := &cobra.Command{Use: "release [NAME]", Short: "Allow a kept backup or the held copies of a VM to be deleted",
		Example: "  debvisor backup release web-20270104-020000\n  debvisor backup release --vm web"}
	markCommand(a, cmd, &ch, "is released; keep rules may now delete it", (*client.Client).ReleaseBackup)
	releaseOne := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if in.VM != "" {
			return exactly()(cmd, args)
		}
		return exactly("NAME")(cmd, args)
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if in.VM == "" {
			return releaseOne(cmd, args)
		}
		return a.holdCopies(ctx, c, &ch, in)
	})
	cmd.Flags().StringVar(&in.VM, "vm", "", "end the hold of this VM, and dismiss its anomaly hints")
	_ = cmd.RegisterFlagCompletionFunc("vm", a.completeNames(vms()))
	return cmd
}

func (a *app) holdCopies(ctx context.Context, c *client.Client, ch *change, in api.HoldArgs) error {
	var sum api.HeldCopies
	if err := a.holdInRegion(ctx, c, ch, in, &sum); err != nil {
		return err
	}
	if ch.plan {
		a.notef("recovery points in other regions, if the VM has any, are affected too, but are not listed")
		return nil
	}
	if sum.InTrash && !in.Release {
		a.notef(api.PlanWarning+"the disks and snapshots of vm %s are in the trash, where they expire; to hold them too, first run: "+
			"debvisor trash restore vm/%[1]s --tenant %s", clean(in.VM), a.tenantName())
	}
	done := "held"
	command := "hold"
	if in.Release {
		done = "released"
		command = "release --vm"
	}
	in.VMID = sum.VMID
	var failed error
	for _, region := range sum.Regions {
		if err := a.holdInRegion(ctx, c.InRegion(region), ch, in, &sum); err != nil {
			failed = errors.Join(failed, fmt.Errorf("its recovery points in region %s are not %s; run debvisor backup %s %s there: %w",
				clean(region), done, command, clean(in.VM), err))
		}
	}
	err := a.result(sum, "vm %s: backups and recovery points %s: %d; snapshots %[2]s: %[4]d", clean(in.VM), done, sum.Backups, sum.Snapshots)
	return errors.Join(err, failed)
}

// holdInRegion adds its results to sum.
func (a *app) holdInRegion(ctx context.Context, c *client.Client, ch *change, in api.HoldArgs, sum *api.HeldCopies) error {
	for {
		var part *api.HeldCopies
		step := ch.forItem(fmt.Sprint(in.VMID, sum.Backups))
		planned, err := step.do(a, func(o ...client.Option) (err error) {
			part, err = c.HoldCopies(ctx, a.tenantName(), in, o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		sum.Backups += part.Backups
		sum.Snapshots += part.Snapshots
		if in.VMID == "" {
			sum.VMID = part.VMID
			sum.InTrash = part.InTrash
			sum.Regions = part.Regions
		}
		if !part.More {
			return nil
		}
	}
}
