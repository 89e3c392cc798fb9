package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func standbyCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "standby", Short: "Manage failover for VMs on local disks",
		Long: `A standby is a copy of a VM's local disks on another node. A VM with HA fails
over to it automatically if that loses no more writes than its max_loss allows.
Add one with "debvisor vm set VM --standby-rpo 1m".`,
		Example: "  debvisor standby list\n  debvisor standby promote db --plan", Args: cobra.ArbitraryArgs, RunE: group}
	cmd.AddCommand(standbyListCommand(a), standbySyncCommand(a), standbyPromoteCommand(a))
	return cmd
}

func standbyListCommand(a *app) *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "list [VM]", Aliases: []string{"ls"}, Short: "List standbys and what a failover could lose",
		Long: `LOSS is the span of the writes that the standby may lack. "debvisor simulate"
also checks fencing and capacity.`,
		Example: "  debvisor standby list\n  debvisor standby list db -o json",
		Args:    between(0, 1, "VM"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 0 {
				list, err := c.Standbys(ctx, tenantOf(client.ListOptions{Tenant: a.tenantName(), All: all}))
				if err != nil {
					return err
				}
				return showStandbys(a, list)
			}
			if all {
				return &usageError{err: errors.New("a VM belongs to one tenant; use --tenant instead of --all-tenants")}
			}
			status, err := c.Standby(ctx, a.tenantName(), args[0])
			if err != nil {
				return err
			}
			return showStandbys(a, []api.StandbyStatus{*status})
		})}
	cmd.Flags().BoolVarP(&all, "all-tenants", "A", false, "list the standbys of every tenant")
	return cmd
}

func showStandbys(a *app, list []api.StandbyStatus) error {
	if a.structured() {
		return a.emit(items(list))
	}
	if len(list) == 0 {
		a.printf("no standbys; add one with: debvisor vm set VM --standby-rpo 1m\n")
		return nil
	}
	a.printf("%s", standbyTable(a, list))
	return nil
}

func standbyTable(a *app, list []api.StandbyStatus) string {
	t := table{titles: []string{"VM", "NODE", "STANDBY", "STATE", "LOSS", "RPO", "MAX-LOSS"},
		keep: []bool{false, false, false, true, true, true, true}}
	var notes []string
	for _, s := range list {
		name := s.VM
		if s.Tenant != a.tenantName() {
			name = api.Key(s.Tenant, s.VM)
		}
		loss := ""
		if s.Loss != nil {
			loss = api.TimeSpan(*s.Loss)
		}
		t.rows = append(t.rows, []string{clean(name), dash(clean(s.From)), dash(clean(s.Node)), clean(s.State), dash(loss),
			api.TimeSpan(s.RPO), api.TimeSpan(s.MaxLoss)})
		for _, note := range standbyNotes(&s) {
			notes = append(notes, name+": "+note)
		}
	}
	parts := []string{t.render(a.limit())}
	for _, note := range notes {
		parts = append(parts, wrap(clean(note), a.limit(), 2, 0)+"\n")
	}
	return strings.Join(parts, "\n")
}

// standbyNotes lists what needs attention.
func standbyNotes(s *api.StandbyStatus) (notes []string) {
	if s.Reason != "" {
		notes = append(notes, s.Reason)
	}
	if s.Loss != nil && !strings.Contains(s.Reason, s.Obstacle) {
		notes = append(notes, "no automatic failover: "+s.Obstacle)
	}
	for _, node := range s.UnsavedOn {
		notes = append(notes, "node "+node+" has writes that were not replicated, and has not saved them as a backup yet")
	}
	for _, backup := range s.Diverged {
		notes = append(notes, "backup "+backup+" has writes that were not replicated")
	}
	return notes
}

// standbyTask is a command that starts a task on a standby and waits for it.
type standbyTask struct {
	change  change
	waiting waiting
}

type standbyCall func(o ...client.Option) (*api.Action, error)

func (s *standbyTask) flags(cmd *cobra.Command) {
	s.change.flags(cmd)
	s.waiting.flagsFor(cmd, api.TaskDeadlineMax)
}

func (s *standbyTask) run(ctx context.Context, a *app, c *client.Client, vm string, start standbyCall) error {
	var action *api.Action
	planned, err := s.change.do(a, func(o ...client.Option) (err error) {
		action, err = start(o...)
		return err
	})
	if err != nil || planned {
		return err
	}
	if action.Task == nil { // a repeated request has outlived its task
		return a.result(action, "this request was already completed")
	}
	if !s.waiting.wait {
		return a.result(action.Task, "started; follow it with: debvisor task wait %s", clean(action.Task.Name))
	}
	task, err := s.waiting.task(ctx, a, c, action.Task)
	if err != nil {
		return err
	}
	if a.structured() {
		return a.emit(task)
	}
	a.say(2, fmt.Sprintf("vm %s: %s", vm, cmp.Or(task.Step, task.State)))
	return nil
}

func standbySyncCommand(a *app) *cobra.Command {
	var task standbyTask
	var body api.StandbySyncArgs
	cmd := &cobra.Command{Use: "sync VM", Short: "Replicate a VM to its standby now",
		Long:    "Waits until the standby has everything that the VM had written to its disks.",
		Example: "  debvisor standby sync db", Args: exactly("VM"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			return task.run(ctx, a, c, args[0], func(o ...client.Option) (*api.Action, error) {
				return c.SyncStandby(ctx, a.tenantName(), args[0], body, o...)
			})
		})}
	task.flags(cmd)
	cmd.Flags().BoolVar(&body.Confirm, "confirm", false,
		"after a cluster restore, confirm that the VM's own disks are current; the standby is saved as a backup, then overwritten")
	return cmd
}

func standbyPromoteCommand(a *app) *cobra.Command {
	var task standbyTask
	var body api.StandbyPromoteArgs
	var yes bool
	cmd := &cobra.Command{Use: "promote VM", Short: "Move a VM to its standby",
		Long: `Shuts the VM down, replicates its last writes, and starts it on the standby's
node. Its former disks then become the standby. A stopped VM stays stopped.

If its node or a disk has failed, the VM starts from the last complete copy.
Beyond max_loss, that needs --accept-loss. When the node returns, it saves the
writes that were not replicated as a backup.`,
		Example: "  debvisor standby promote db --plan\n  debvisor standby promote db --accept-loss --yes",
		Args:    exactly("VM"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			start := func(o ...client.Option) (*api.Action, error) {
				return c.PromoteStandby(ctx, a.tenantName(), args[0], body, o...)
			}
			if a.asking && !yes && !task.change.plan {
				if err := confirmPromotion(a, args[0], start); err != nil {
					return err
				}
				task.change.previewed = true
			}
			return task.run(ctx, a, c, args[0], start)
		})}
	task.flags(cmd)
	cmd.Flags().BoolVar(&body.AcceptLoss, "accept-loss", false, "continue if the last writes cannot be replicated, even beyond max_loss")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func confirmPromotion(a *app, vm string, start standbyCall) error {
	var plan api.Plan
	if _, err := start(client.AsPlan(&plan)); err != nil {
		return err
	}
	a.reportPlan(&plan)
	ok, err := a.confirm("move vm "+clean(vm)+" to its standby?", true)
	if err == nil && !ok {
		return errors.New("canceled; nothing was changed")
	}
	return err
}
