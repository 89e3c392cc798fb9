package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func powerCommands(a *app) []*cobra.Command {
	return []*cobra.Command{
		powerCommand(a, power{
			verb: "start", short: "Start VMs", wants: api.InstanceRunning,
			do: func(ctx context.Context, c *client.Client, name string, _ api.ShutdownOptions, o ...client.Option) (*api.Action, error) {
				return c.StartVM(ctx, a.tenantName(), name, o...)
			},
		}),
		powerCommand(a, power{
			verb: "stop", short: "Shut down VMs, or force stop them with --force", wants: api.InstanceStopped, canForce: true,
			do: func(ctx context.Context, c *client.Client, name string, how api.ShutdownOptions, o ...client.Option) (*api.Action, error) {
				return c.StopVMWith(ctx, a.tenantName(), name, how, o...)
			},
		}),
		powerCommand(a, power{
			verb: "restart", short: "Restart VMs", wants: api.InstanceRunning, canForce: true,
			do: func(ctx context.Context, c *client.Client, name string, how api.ShutdownOptions, o ...client.Option) (*api.Action, error) {
				return c.RestartVMWith(ctx, a.tenantName(), name, how, o...)
			},
		}),
		powerCommand(a, power{
			verb: "pause", short: "Pause VMs; they keep their memory but use no CPU", wants: api.InstancePaused,
			do: func(ctx context.Context, c *client.Client, name string, _ api.ShutdownOptions, o ...client.Option) (*api.Action, error) {
				return c.PauseVM(ctx, a.tenantName(), name, o...)
			},
		}),
		powerCommand(a, power{
			verb: "resume", short: "Resume paused VMs", wants: api.InstanceRunning,
			do: func(ctx context.Context, c *client.Client, name string, _ api.ShutdownOptions, o ...client.Option) (*api.Action, error) {
				return c.ResumeVM(ctx, a.tenantName(), name, o...)
			},
		}),
	}
}

// power is one of the verbs that change whether a guest executes.
type power struct {
	verb, short string
	wants       string // state in which the wait ends
	canForce    bool
	do          func(ctx context.Context, c *client.Client, name string, how api.ShutdownOptions, o ...client.Option) (*api.Action, error)
}

func powerCommand(a *app, p power) *cobra.Command {
	var ch change
	var how api.ShutdownOptions
	var w waiting
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use: p.verb + " NAME...", Short: p.short, Example: "  debvisor vm " + p.verb + " web\n  debvisor vm " + p.verb + " -l env=test",
		Args: atLeastOne("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			request := func(name string) (action *api.Action, err error) {
				_, err = ch.do(a, func(o ...client.Option) (err error) {
					action, err = p.do(ctx, c, name, how, o...)
					return err
				})
				return action, err
			}
			await := func(name string, action *api.Action) error {
				if p.canForce {
					return a.afterAction(ctx, c, w.covering(action.VM, how), name, action, p)
				}
				return a.afterAction(ctx, c, &w, name, action, p)
			}
			each := func(name string) error {
				action, err := request(name)
				if err != nil || ch.plan {
					return err
				}
				return await(name, action)
			}
			switch {
			case !cmd.Flags().Changed("label"), p.verb == "restart": // a rolling restart stops at the first failure
				return a.forEach(args, each)
			case ch.plan:
				return a.forAll(ctx, args, each)
			}
			actions, errs := map[string]*api.Action{}, map[string]error{}
			for _, name := range args {
				actions[name], errs[name] = request(name)
			}
			return a.forAll(ctx, args, func(name string) error {
				if errs[name] != nil {
					return errs[name]
				}
				return await(name, actions[name])
			})
		}),
	}
	ch.flags(cmd)
	w.flags(cmd)
	if p.canForce {
		cmd.Flags().BoolVar(&how.Force, "force", false, forceHelp)
		shutdownFlags(cmd, &how)
	}
	return cmd
}

// afterAction waits for the task of a verb, and for the state that it leads to.
func (a *app) afterAction(ctx context.Context, c *client.Client, w *waiting, name string, action *api.Action, p power) error {
	state := p.wants
	if !w.wait {
		if action.Task != nil {
			return a.result(action, "vm %s: task %s", clean(name), action.Task.Name)
		}
		if p.verb == "pause" || p.verb == "resume" {
			return a.result(action, "vm %s: %s requested", clean(name), p.verb)
		}
		return a.result(action, "vm %s: power %s", clean(name), cmp.Or(action.VM.Power, api.PowerOn))
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	how := ""
	if action.Task != nil {
		task, err := a.waitTask(ctx, c, action.Task.Name)
		if err != nil {
			return err
		}
		how = task.Step
	}
	row, err := a.waitVM(ctx, c, a.tenantName(), name, state)
	if err != nil {
		return err
	}
	if state == api.InstanceStopped && how == "" {
		how = row.reason()
	}
	if p.verb == "restart" && how != "" {
		return a.result(row, "vm %s is %s%s again (for the restart, %s)", clean(name), row.state(), onNode(row), clean(how))
	}
	if how != "" {
		how = ": " + clean(how)
	}
	return a.result(row, "vm %s is %s%s%s", clean(name), row.state(), onNode(row), how)
}
