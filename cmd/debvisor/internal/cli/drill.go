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

func drillCommand(a *app) *cobra.Command {
	var ch change
	var w waiting
	var yes bool
	cmd := &cobra.Command{
		Use: "drill [VM...]", Short: "Run an HA failover drill on running VMs",
		Long: `Force stops the VMs and restarts them on other nodes, as if their hosts had
failed, and compares the time taken with the estimate of "debvisor simulate".
Data not yet written to disk is lost, as in a real failure. Without a VM, it
lists past drills.

A VM with a standby is shut down and promoted instead, and loses no writes.

DURATION is the measured restart time. DOWNTIME adds the time that the cluster
would need to detect a real failure, and that the storage would keep the failed
host's locks. ESTIMATE is the simulated downtime.`,
		Example: "  debvisor drill web db\n  debvisor drill",
		Args:    cobra.ArbitraryArgs, ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, names []string) error {
			if len(names) == 0 {
				return a.listDrills(ctx, c)
			}
			if !yes && !ch.plan {
				if ok, err := a.confirm(drillQuestion(ctx, c, a.tenantName(), names), true); err != nil || !ok {
					return err
				}
			}
			return a.drill(ctx, c, &ch, &w, names)
		}),
	}
	ch.flags(cmd)
	w.flagsFor(cmd, api.TaskDefaultDeadline)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func drillQuestion(ctx context.Context, c *client.Client, tenant string, names []string) string {
	forced := func(name string) bool {
		_, err := c.Standby(ctx, tenant, name)
		return err != nil
	}
	verb := "shut down "
	if slices.ContainsFunc(names, forced) {
		verb = "force stop "
	}
	return verb + clean(strings.Join(names, ", ")) + " for a failover drill?"
}

// drill begins all drills, so that the VMs come back beside each other, and waits.
func (a *app) drill(ctx context.Context, c *client.Client, ch *change, w *waiting, names []string) error {
	var begun []api.Task
	var failed error
	for _, name := range names {
		var action *api.Action
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			action, err = c.DrillVM(ctx, a.tenantName(), name, o...)
			return err
		})
		if failed = err; err != nil {
			break // what was begun goes on
		}
		if !planned {
			begun = append(begun, *action.Task)
		}
	}
	if len(begun) == 0 {
		return failed
	}
	if !w.wait {
		return cmp.Or(a.showDrills(begun), failed)
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	for i, t := range begun {
		ended, err := a.waitTask(ctx, c, t.Name)
		if ended != nil {
			begun[i] = *ended
		}
		failed = cmp.Or(failed, err)
	}
	return cmp.Or(a.showDrills(begun), failed)
}

func (a *app) listDrills(ctx context.Context, c *client.Client) error {
	all, err := client.Resource[api.Task](c, api.KindTask).All(ctx, client.ListOptions{Tenant: a.tenant})
	if err != nil {
		return err
	}
	drills := slices.DeleteFunc(all.Items, func(t api.Task) bool { return t.Verb != api.TaskDrill && t.Drill == nil })
	slices.SortFunc(drills, func(x, y api.Task) int { return y.CreatedAt.Compare(x.CreatedAt) })
	return a.showDrills(drills)
}

func (a *app) showDrills(drills []api.Task) error {
	if a.structured() {
		return a.emit(items(drills))
	}
	if len(drills) == 0 {
		a.printf("no drills\n")
		return nil
	}
	t := table{titles: []string{"VM", "FROM", "TO", "DURATION", "DOWNTIME", "ESTIMATE", "STATE", "AGE"}, keep: []bool{false, true, true, true,
		true, true, true, false}, wrap: true}
	for _, task := range drills {
		t.rows = append(t.rows, drillRow(a.now(), &task))
	}
	a.printf("%s", t.render(a.limit()))
	return nil
}

// drillRow compares what was measured with what was foretold. A real loss takes as much
// longer as nobody knows of it.
func drillRow(now time.Time, t *api.Task) []string {
	var args api.DrillArgs
	if json.Unmarshal(t.Args, &args) != nil {
		args = api.DrillArgs{}
	}
	from, to, took, lost, foretold := "", "", "", "", ""
	if args.After > 0 {
		foretold = downtimeText(args.After.Round(100*time.Millisecond), args.LockWaitUnknown)
	}
	if d := t.Drill; d != nil {
		from, to = d.From, d.To
		if d.Took > 0 {
			took = d.Took.Round(100 * time.Millisecond).String()
			lost = downtimeText((d.Took + args.Notice + args.LockWait).Round(100*time.Millisecond), args.LockWaitUnknown)
		}
	}
	if t.Verb == api.TaskStandbyPromote { // it does not show the detection and the wait of a real failure
		lost = ""
	}
	return []string{clean(t.Object), dash(clean(from)), dash(clean(to)), dash(took), dash(lost), dash(foretold), clean(t.State), age(now, t.CreatedAt)}
}
