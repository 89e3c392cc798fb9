package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	mountWait = 3 * time.Minute // the first mount may install a package
	mountPoll = 500 * time.Millisecond

	poolCheckPolls = 6
)

func shareFlags(cmd *cobra.Command, nfs *string, options *[]string) {
	cmd.Flags().StringVar(nfs, "nfs", "", "NFS export that the nodes mount, as HOST:/PATH")
	cmd.Flags().StringSliceVar(options, "mount-options", nil, "further mount options of the share, e.g. vers=4.1,nconnect=4")
}

func mountsCommand[R any](a *app, n *noun[R]) *cobra.Command {
	return &cobra.Command{
		Use: "mounts NAME", Short: "Show which nodes have mounted the network share",
		Example: "  debvisor " + n.word + " mounts nas", Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(n),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			mounts, err := c.Mounts(ctx, n.kind.Name, args[0])
			if err != nil {
				return err
			}
			if len(mounts) == 0 {
				return a.result(mounts, "no node mounts a share for %s %s", n.word, clean(args[0]))
			}
			return a.printMounts(mounts)
		}),
	}
}

func (a *app) printMounts(mounts []api.MountStatus) error {
	t := table{titles: []string{"NODE", "STATE", "PROBLEM"}, keep: []bool{true, true}, wrap: true}
	var manual, steps []string
	for _, m := range mounts {
		t.rows = append(t.rows, []string{m.Node, m.State, dash(m.Problem)})
		if len(m.Steps) > 0 {
			manual = append(manual, m.Node)
			steps = slices.Clone(m.Steps)
		}
	}
	if err := a.printTable(mounts, t); err != nil || len(manual) == 0 || a.structured() {
		return err
	}
	for i := range steps {
		steps[i] = clean(steps[i])
	}
	a.printf("\nRun as root on %s:\n\n%s\n", clean(strings.Join(manual, ", ")), strings.Join(steps, " &&\n"))
	return nil
}

// showStoreMounts prints the mounts of a store on a share. A store that cannot be opened is removed, so this is the last
// chance to show the manual steps.
func (a *app) showStoreMounts(ctx context.Context, c *client.Client, store *api.BackupStore) {
	if store.NFS+store.SMB == "" || a.structured() {
		return
	}
	mounts, err := c.Mounts(ctx, api.KindBackupStore, store.Name)
	if err == nil {
		err = a.printMounts(mounts)
	}
	if err != nil {
		a.notef("%scannot list the mounts of the store: %s", api.PlanWarning, clean(err.Error()))
	}
}

// awaitPool waits until every node has tried to mount a new pool, and fails if one of them could not.
func (a *app) awaitPool(ctx context.Context, c *client.Client, pool *api.Pool) (any, error) {
	if pool.NFS == "" {
		if pool.Shared {
			a.warnOfUnusablePool(ctx, c, pool.Name)
		}
		return pool, nil
	}
	mounts, err := awaitMounts(ctx, c, pool.Name)
	if err == nil && !a.structured() {
		err = a.printMounts(mounts)
	}
	if err != nil {
		return nil, err
	}
	for _, m := range mounts {
		if m.State == api.MountFailed || m.State == api.MountMounting {
			return nil, api.Errorf(api.CodeConflict, "was created, but node %s has not mounted it: %s", m.Node, m.Problem).
				On(api.KindPool, pool.Name).
				Do("the node keeps trying; check the export, or run: debvisor pool set %s --nfs HOST:/PATH", pool.Name)
		}
	}
	return pool, nil
}

// warnOfUnusablePool waits briefly for the first nodes to check a new pool, because only they can see its directory.
func (a *app) warnOfUnusablePool(ctx context.Context, c *client.Client, pool string) {
	for range poolCheckPolls {
		measured, err := measuredPools(ctx, c, client.ReadOptions{})
		for _, m := range measured[pool] {
			if m.Reason != "" {
				a.notef("%s%s: %s", api.PlanWarning, clean(m.Node), clean(m.Reason))
			}
		}
		if err != nil || len(measured[pool]) > 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(mountPoll):
		}
	}
}

func awaitMounts(ctx context.Context, c *client.Client, pool string) ([]api.MountStatus, error) {
	deadline := time.After(mountWait)
	for {
		mounts, err := c.Mounts(ctx, api.KindPool, pool)
		if !slices.ContainsFunc(mounts, func(m api.MountStatus) bool { return m.State == api.MountMounting }) {
			return mounts, err
		}
		select {
		case <-deadline:
			return mounts, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(mountPoll):
		}
	}
}
