package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func simulateCommand(a *app) *cobra.Command {
	var lost []string
	var confirmed bool
	cmd := &cobra.Command{
		Use: "simulate", Short: "Tell what would become of the VMs of a host that is lost",
		Long: `Tells what would become of the VMs of a host that is lost, on a copy of the
cluster as it is now: which start elsewhere, where and when, and which stay down
and why. Nothing happens to any of them. Several hosts are lost together.`,
		Example: "  debvisor simulate --kill node3\n  debvisor simulate --kill node3,node4 --confirm-off --tenant '*'",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(lost) == 0 {
				return usage(cmd, "--kill is missing: name a host")
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			fates, err := c.Simulate(cmd.Context(), a.tenant, lost, confirmed)
			if err != nil {
				return err
			}
			return a.showFates(fates)
		},
	}
	cmd.Flags().StringSliceVar(&lost, "kill", nil, "hosts that are lost, as node3,node4")
	cmd.Flags().BoolVar(&confirmed, "confirm-off", false, "an operator confirms that the machines have no power")
	_ = cmd.RegisterFlagCompletionFunc("kill", a.completeNames(nodes()))
	return cmd
}

func (a *app) showFates(fates []api.Fate) error {
	if a.structured() {
		return a.emit(items(fates))
	}
	t := table{titles: []string{"VM", "FROM", "TO", "AFTER", "WHY"}, keep: []bool{false, true, true, true}, wrap: true}
	runs, last := 0, time.Duration(0)
	for _, f := range fates {
		after := dash("")
		if f.Survives {
			runs, last = runs+1, max(last, f.After)
			after = f.After.Round(time.Second).String()
		}
		t.rows = append(t.rows, []string{clean(f.VM), clean(f.From), dash(clean(f.To)), after, clean(f.Reason)})
	}
	if len(fates) == 0 {
		a.printf("no VM that you may see is to run there\n")
		return nil
	}
	a.printf("%s", t.render(a.limit()))
	text := fmt.Sprintf("%d of %d VMs run elsewhere", runs, len(fates))
	if runs > 0 {
		text += ", the last one after " + last.Round(time.Second).String()
	}
	a.say(0, text)
	return nil
}

func disarmCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "disarm REASON", Short: "Switch automatic failover off, as for work on the network",
		Long: `Switches automatic failover off: no host is given up because it is not heard,
so that none of its VMs starts elsewhere, until debvisor cluster arm. A host
that is cut off still stops its VMs with ha = "lease" for as long as that lasts:
they go on, or are started again there, when it is back. An operator can still
confirm that a machine is off. The reason is shown wherever it matters.`,
		Example: "  debvisor cluster disarm 'the switches are replaced'",
		Args:    exactly("REASON"),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if args[0] == "" {
				return &usageError{err: api.Invalid("reason", "is empty")}
			}
			return a.setFailover(ctx, c, &ch, args[0])
		}),
	}
	ch.flags(cmd)
	return cmd
}

func armCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "arm", Short: "Switch automatic failover on again",
		Long: `Switches automatic failover on again. A host that has not been heard of for long
enough by then is given up within seconds.`,
		Example: "  debvisor cluster arm",
		Args:    exactly(),
		RunE:    a.with(func(ctx context.Context, c *client.Client, _ []string) error { return a.setFailover(ctx, c, &ch, "") }),
	}
	ch.flags(cmd)
	return cmd
}

func (a *app) setFailover(ctx context.Context, c *client.Client, ch *change, off string) error {
	settings := client.Resource[api.Config](c, api.KindConfig)
	config, _, err := settings.Get(ctx, "", api.ConfigName, client.ReadOptions{})
	if err != nil {
		return err
	}
	config.FailoverOff = off
	planned, err := ch.do(a, func(o ...client.Option) (err error) {
		config, err = settings.Put(ctx, config, o...)
		return err
	})
	if err != nil || planned {
		return err
	}
	if off != "" {
		return a.result(config, "failover is off: VMs of a host that is lost stay down until debvisor cluster arm")
	}
	return a.result(config, "failover is on")
}
