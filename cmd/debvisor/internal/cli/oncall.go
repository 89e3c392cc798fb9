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

func rotations() *noun[api.Rotation] {
	return subNoun[api.Rotation](api.KindRotation, "oncall rotation", "on-call rotations",
		textColumn("USERS", func(r *api.Rotation) string { return strings.Join(r.Users, ", ") }),
		keptColumn("START", func(r *api.Rotation) string { return strings.TrimSpace(r.Start + " " + r.TimeZone) }))
}

func onCallCommand(a *app) *cobra.Command {
	var r api.Rotation
	cmd := &cobra.Command{Use: "oncall", Short: "Manage on-call rotations",
		Example: "  debvisor oncall who\n  debvisor oncall override ops bob --for 2d"}
	cmd.AddCommand(whoIsOnCallCommand(a), overrideCommand(a),
		subCommand(a, rotations(), &r, "ops --users ada,bob --start 2027-01-04", func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.DurationVar(&r.Shift, "shift", 0, "length of a shift (default 7d)")
			f.StringVar(&r.Start, "start", "", `local time of the first shift, e.g. "2027-01-04 09:00"`)
			f.StringVar(&r.TimeZone, "time-zone", "", "time zone of the handovers (default UTC)")
			f.StringSliceVar(&r.Users, "users", nil, "users in order; each needs a receiver of that name")
		}, func(*cobra.Command) error { return nil }))
	return cmd
}

func whoIsOnCallCommand(a *app) *cobra.Command {
	var when string
	cmd := &cobra.Command{Use: "who [ROTATION...]", Short: "Show who is on call", Args: cobra.ArbitraryArgs,
		Example: "  debvisor oncall who\n  debvisor oncall who ops --time 2027-03-28", ValidArgsFunction: a.completeNames(rotations())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		at, err := timeFlag(cmd, "time", when)
		for i := 0; i < len(args) && err == nil; i++ {
			_, err = rotations().get(ctx, c, "", args[i], client.ReadOptions{Stale: true})
		}
		if err != nil {
			return err
		}
		status, err := c.Alerting(ctx, at)
		if err != nil {
			return err
		}
		rows := slices.DeleteFunc(status.OnCall, func(o api.OnCall) bool { return len(args) > 0 && !slices.Contains(args, o.Rotation) })
		return showRows(a, "on-call rotations", rows,
			textColumn("ROTATION", func(o *api.OnCall) string { return o.Rotation }),
			keptColumn("USER", func(o *api.OnCall) string { return o.User }),
			textColumn("RECEIVER", func(o *api.OnCall) string { return o.Receiver }),
			keptColumn("UNTIL", func(o *api.OnCall) string { return timeOrNone(o.Until) }),
			textColumn("OVERRIDE", func(o *api.OnCall) string { return o.Override }))
	})
	cmd.Flags().StringVar(&when, "time", "", `time to look at, e.g. "2027-01-04 22:00" (default now)`)
	return cmd
}

func overrideCommand(a *app) *cobra.Command {
	var ch change
	var p period
	n := subNoun[api.OnCallOverride](api.KindOnCallOverride, "oncall override", "on-call overrides",
		textColumn("ROTATION", func(o *api.OnCallOverride) string { return o.Rotation }),
		textColumn("USER", func(o *api.OnCallOverride) string { return o.User }),
		keptColumn("START", func(o *api.OnCallOverride) string { return timeOrNone(o.Start) }),
		keptColumn("END", func(o *api.OnCallOverride) string { return timeOrNone(o.End) }))
	cmd := &cobra.Command{Use: "override ROTATION USER", Short: "Put another member on call temporarily",
		Example: "  debvisor oncall override ops bob --for 2d\n  debvisor oncall override list",
		Args:    exactly("ROTATION", "USER"), ValidArgsFunction: a.completeArgs(rotations())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) (err error) {
		o := api.OnCallOverride{Rotation: args[0], User: args[1]}
		if o.Start, o.End, err = p.times(a, cmd); err != nil {
			return err
		}
		return putNew(ctx, a, c, &ch, api.KindOnCallOverride, "swap", &o)
	})
	ch.flags(cmd)
	p.flags(cmd, 24*time.Hour)
	cmd.AddCommand(n.listCommand(a), n.deleteCommand(a, ""))
	return cmd
}

// preferRotation reads "oncall override show USER --for 1h" as an override of a rotation named show. The word names a rotation
// if the line has a flag of the period that the subcommand lacks.
func preferRotation(root *cobra.Command, args []string) {
	sub, _, err := root.Find(args)
	if err != nil || !sub.HasParent() || sub.Parent().CommandPath() != root.Name()+" oncall override" {
		return
	}
	for _, arg := range args {
		name, _, _ := strings.Cut(arg, "=")
		if (name == "--for" || name == "--start") && sub.Flag(name[2:]) == nil {
			sub.Parent().RemoveCommand(sub)
			return
		}
	}
}
