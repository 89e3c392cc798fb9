package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// snapshotRow is a snapshot at its place in the tree of its VM.
type snapshotRow struct {
	api.Snapshot
	depth int
}

// snapshotNoun shows the snapshots of one VM.
func snapshotNoun(vm string) *noun[snapshotRow] {
	kind, _ := api.LookupKind(api.KindSnapshot)
	n := &noun[snapshotRow]{kind: kind, word: kind.Name, many: "snapshots"}
	n.head = func(r *snapshotRow) *api.Meta { return &r.Meta }
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[snapshotRow], error) {
		list, err := c.Snapshots(ctx, o.Tenant, vm)
		if err != nil {
			return nil, err
		}
		return &client.List[snapshotRow]{Index: list.Index, Items: snapshotTree(list.Items)}, nil
	}
	n.columns = slices.Concat([]column[snapshotRow]{
		{title: "NAME", keep: true, value: func(_ *app, r *snapshotRow) string { return strings.Repeat("  ", r.depth) + r.OwnName() }},
		{title: "STATE", keep: true, value: func(_ *app, r *snapshotRow) string { return r.State }},
		{title: "CURRENT", value: func(_ *app, r *snapshotRow) string { return yes(r.Current) }},
		{title: "MEMORY", value: func(_ *app, r *snapshotRow) string {
			if !r.Memory {
				return "-"
			}
			return cmp.Or(sizeOr(r.SizeBytes), "yes")
		}},
		{title: "QUIESCED", value: func(_ *app, r *snapshotRow) string { return yes(r.Quiesced) }},
		{title: "ORIGIN", value: func(_ *app, r *snapshotRow) string { return r.Why }},
		{title: "EXPIRES", value: func(_ *app, r *snapshotRow) string {
			if r.Expires.IsZero() || r.Held {
				return "-"
			}
			return r.Expires.UTC().Format(time.RFC3339)
		}},
		{title: "BY", wide: true, value: func(_ *app, r *snapshotRow) string { return dash(r.By) }},
		{title: "PARENT", wide: true, value: func(_ *app, r *snapshotRow) string { return dash(r.Parent) }},
		{title: "DISKS", wide: true, value: func(_ *app, r *snapshotRow) string {
			var names []string
			for _, d := range r.Disks {
				names = append(names, d.Name)
			}
			return strings.Join(names, ",")
		}},
		{title: "NOTE", value: func(_ *app, r *snapshotRow) string { return dash(cmp.Or(r.Reason, r.Description)) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, r *snapshotRow) string { return dash(r.Description) }},
	}, metaColumns(n.head))
	return n
}

func yes(is bool) string {
	if is {
		return "yes"
	}
	return "-"
}

func sizeOr(bytes int64) string {
	if bytes == 0 {
		return ""
	}
	return api.FormatSize(bytes)
}

// snapshotTree orders snapshots so that each follows its parent, siblings by
// the time at which they were taken.
func snapshotTree(all []api.Snapshot) []snapshotRow {
	children, known := map[string][]api.Snapshot{}, map[string]bool{}
	for _, s := range all {
		known[s.OwnName()] = true
	}
	for _, s := range all {
		parent := s.Parent
		if !known[parent] {
			parent = ""
		}
		children[parent] = append(children[parent], s)
	}
	var out []snapshotRow
	var add func(parent string, depth int)
	add = func(parent string, depth int) {
		list := children[parent]
		delete(children, parent)
		slices.SortStableFunc(list, func(a, b api.Snapshot) int { return a.CreatedAt.Compare(b.CreatedAt) })
		for _, s := range list {
			out = append(out, snapshotRow{Snapshot: s, depth: depth})
			add(s.OwnName(), depth+1)
		}
	}
	add("", 0)
	return out
}

func snapshotCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Aliases: []string{"snap"}, Short: "Create, list and roll back VM snapshots",
		Example: "  debvisor vm snapshot create web before-upgrade\n  debvisor vm snapshot list web\n  debvisor vm snapshot revert web before-upgrade",
	}
	cmd.AddCommand(createSnapshotCommand(a), listSnapshotsCommand(a), showSnapshotCommand(a), revertSnapshotCommand(a), deleteSnapshotCommand(a), pruneSnapshotsCommand(a))
	return cmd
}

// completeSnapshot completes the name of a VM, and then that of one of its
// snapshots.
func (a *app) completeSnapshot(cmd *cobra.Command, given []string, typed string) ([]string, cobra.ShellCompDirective) {
	switch len(given) {
	case 0:
		return a.completeNames(vms())(cmd, given, typed)
	case 1:
		return a.completeNames(ownNames{given[0]})(cmd, given[1:], typed)
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// ownNames completes the own names of the snapshots of a VM.
type ownNames struct{ vm string }

func (o ownNames) names(ctx context.Context, c *client.Client, tenant func(api.Kind) string) ([]string, error) {
	kind, _ := api.LookupKind(api.KindVM)
	list, err := c.Snapshots(ctx, tenant(kind), o.vm)
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range list.Items {
		names = append(names, list.Items[i].OwnName())
	}
	return names, nil
}

// settleSnapshot waits for the task of a verb, if that was asked for.
func (a *app) settleSnapshot(ctx context.Context, c *client.Client, w *waiting, action *api.Action, format string, args ...any) error {
	if !w.wait {
		format = strings.NewReplacer(" created", " is being created", " deleted", " is being deleted",
			" rolled back", " is being rolled back").Replace(format)
		return a.result(action, "task %s: "+format, append([]any{action.Task.Name}, args...)...)
	}
	task, err := w.task(ctx, a, c, action.Task)
	if err != nil {
		return err
	}
	var result struct{ Guest string }
	if json.Unmarshal(task.Result, &result) == nil && result.Guest != "" {
		a.notef("the VM was %s", clean(result.Guest))
	}
	return a.result(action, format, args...)
}

func createSnapshotCommand(a *app) *cobra.Command {
	var ch change
	var w waiting
	var args api.SnapshotArgs
	cmd := &cobra.Command{
		Use: "create VM [NAME]", Short: "Take a snapshot of a VM",
		Long: `Takes a snapshot of all writable disks of a VM at the same instant. By default
it is crash-consistent. --quiesce freezes the guest's file systems through the
guest agent. --memory includes the RAM, so that a rollback resumes the running
guest. NAME defaults to a name based on the current time.`,
		Example: "  debvisor vm snapshot create web before-upgrade --quiesce\n  debvisor vm snapshot create web --memory",
		Args:    between(1, 2, "VM", "NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, given []string) error {
			args.Name = "at-" + a.now().UTC().Format("20060102-150405")
			if len(given) > 1 {
				args.Name = given[1]
			}
			var action *api.Action
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				action, err = c.TakeSnapshot(ctx, a.tenantName(), given[0], args, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.settleSnapshot(ctx, c, &w, action, "snapshot %s of vm %s created", clean(args.Name), clean(given[0]))
		}),
	}
	cmd.Flags().StringVar(&args.Description, "description", "", "why the snapshot is taken")
	cmd.Flags().BoolVar(&args.Memory, "memory", false, "include the RAM; the VM must be running")
	cmd.Flags().BoolVar(&args.Quiesce, "quiesce", false, "freeze the guest's file systems through the guest agent (fsfreeze)")
	ch.flags(cmd)
	w.flags(cmd)
	return cmd
}

func listSnapshotsCommand(a *app) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use: "list VM", Aliases: []string{"ls"}, Short: "List the snapshots of a VM as a tree",
		Example: "  debvisor vm snapshot list web\n  debvisor vm snapshot list web -o wide",
		Args:    exactly("VM"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			n, o := snapshotNoun(args[0]), client.ListOptions{Tenant: a.tenantName()}
			if watch {
				return n.watch(ctx, a, c, o)
			}
			list, err := n.list(ctx, c, o)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(items(list.Items))
			}
			a.printf("%s", n.render(a, list.Items, false)+a.simulated(ctx, c))
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the list whenever it changes")
	return cmd
}

func showSnapshotCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show VM NAME", Short: "Show a snapshot of a VM",
		Example: "  debvisor vm snapshot show web before-upgrade -o yaml",
		Args:    exactly("VM", "NAME"), ValidArgsFunction: a.completeSnapshot,
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			s, _, err := client.Resource[api.Snapshot](c, api.KindSnapshot).Get(ctx, a.tenantName(), api.SnapshotName(args[0], args[1]), client.ReadOptions{})
			if err != nil {
				return err
			}
			s = currentSnapshot(ctx, c, s)
			if a.structured() {
				return a.emit(s)
			}
			a.printf("%s", snapshotNoun(args[0]).describe(a, &snapshotRow{Snapshot: *s}))
			return nil
		}),
	}
}

// currentSnapshot prefers the list of the snapshot's VM, which knows whether its volumes still exist. Reading it needs another permission.
func currentSnapshot(ctx context.Context, c *client.Client, stored *api.Snapshot) *api.Snapshot {
	list, err := c.Snapshots(ctx, stored.Tenant, stored.VM)
	if err != nil {
		return stored
	}
	if i := slices.IndexFunc(list.Items, func(s api.Snapshot) bool { return s.ID == stored.ID }); i >= 0 {
		return &list.Items[i]
	}
	return stored
}

func revertSnapshotCommand(a *app) *cobra.Command {
	var ch change
	var w waiting
	var sure, safe bool
	var how api.ShutdownOptions
	cmd := &cobra.Command{
		Use: "revert VM NAME", Short: "Roll back a VM to a snapshot",
		Long: `Rolls back a VM's disks and hardware to a snapshot. Its labels, firewalls, HA
mode and other protections stay. A running VM is shut down first. If the
snapshot includes RAM, the guest resumes from it; otherwise the VM boots if its
power is set to on. Disks that were added since are detached and kept.

A safety snapshot saves the current state first. Roll back to it to undo the
rollback. It expires like the trash, but after at least 24 hours.`,
		Example: "  debvisor vm snapshot revert web before-upgrade --plan\n  debvisor vm snapshot revert web before-upgrade",
		Args:    exactly("VM", "NAME"), ValidArgsFunction: a.completeSnapshot,
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			var action *api.Action
			revert := func(o ...client.Option) (err error) {
				to := api.SnapshotRevertArgs{Name: args[1], Shutdown: how}
				action, err = c.RevertSnapshotWith(ctx, a.tenantName(), args[0], to, safe, o...)
				return err
			}
			ch.warn(a, revert)
			if !sure && !ch.plan {
				ask := func(question string) (bool, error) { return a.confirm(question, true) }
				if !safe { // also for a role that may not plan
					ask = a.consent
				}
				if ok, err := ask("roll back vm " + clean(args[0]) + " to snapshot " + clean(args[1]) + "?"); err != nil || !ok {
					return err
				}
			}
			planned, err := ch.do(a, revert)
			if err != nil || planned {
				return err
			}
			return a.settleSnapshot(ctx, c, w.covering(action.VM, how), action, "vm %s rolled back to snapshot %s%s",
				clean(args[0]), clean(args[1]), safetyText(action.Task))
		}),
	}
	cmd.Flags().BoolVar(&safe, "safety", true, "save the current state in a safety snapshot first; =false loses it permanently")
	cmd.Flags().BoolVarP(&sure, "yes", "y", false, "do not ask for confirmation")
	ch.flags(cmd)
	w.flags(cmd)
	cmd.Flags().BoolVar(&how.Force, "force", false, forceHelp)
	forcingShutdownFlags(cmd, &how)
	return cmd
}

// safetyText names the safety snapshot of a rollback, if it has one.
func safetyText(task *api.Task) string {
	var args api.SnapshotRevertArgs
	if task == nil || json.Unmarshal(task.Args, &args) != nil || args.Safety == "" {
		return ""
	}
	return "; to undo that, use snapshot " + clean(args.Safety)
}

func deleteSnapshotCommand(a *app) *cobra.Command {
	var ch change
	var w waiting
	var sure bool
	cmd := &cobra.Command{
		Use: "delete VM NAME...", Aliases: []string{"rm"}, Short: "Delete snapshots of a VM; child snapshots are kept",
		Example: "  debvisor vm snapshot delete web before-upgrade",
		Args:    atLeast(2, "VM", "NAME"), ValidArgsFunction: a.completeSnapshot,
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if !sure && !ch.plan {
				ok, err := a.consent("delete snapshot " + clean(strings.Join(args[1:], ", ")) + " of vm " + clean(args[0]) + "?")
				if err != nil || !ok {
					return err
				}
			}
			return a.forEach(args[1:], func(name string) error {
				var action *api.Action
				planned, err := ch.do(a, func(o ...client.Option) (err error) {
					action, err = c.DeleteSnapshot(ctx, a.tenantName(), args[0], name, o...)
					return err
				})
				if err != nil || planned {
					return err
				}
				return a.settleSnapshot(ctx, c, &w, action, "snapshot %s of vm %s deleted", clean(name), clean(args[0]))
			})
		}),
	}
	cmd.Flags().BoolVarP(&sure, "yes", "y", false, "do not ask for confirmation")
	ch.flags(cmd)
	w.flags(cmd)
	return a.withOnePlan(cmd, 2)
}

// snapshotTimes tells when the schedule of a VM fired last and will fire next.
func snapshotTimes(r *vmRow, now time.Time) (last, next string) {
	if r.Snapshots == nil {
		return "-", "-"
	}
	last = "never"
	if r.Instance == nil {
		return last, "after the VM is placed on a node"
	}
	base := now
	if slot := r.Instance.SnapshotSlot; !slot.IsZero() {
		last, base = slot.Format(time.RFC3339), slot
	}
	due := r.Snapshots.Next(base)
	if due.IsZero() {
		return last, "never"
	}
	if !due.After(now) {
		return last, "now"
	}
	return last, due.Format(time.RFC3339)
}

// between wants from least to most arguments, with those names.
func between(least, most int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > most {
			return usage(cmd, "unexpected argument %q", args[most])
		}
		if len(args) > least {
			return nil
		}
		return exactly(names[:least]...)(cmd, args)
	}
}

// atLeast wants so many arguments or more; the names are those of the first.
func atLeast(least int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		return exactly(names...)(cmd, args[:min(len(args), least)])
	}
}
