package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/telemetry"
)

func logLevelCommand(a *app) *cobra.Command {
	var set telemetry.LogLevelArgs
	cmd := &cobra.Command{
		Use: "log-level NODE [COMPONENT] [LEVEL]", Short: "Show or set the log levels of a running node",
		Long: `Shows or sets the log level of one component, or of all. LEVEL is trace, debug,
info, warn, error, or default for log_level in the node's configuration. A
change lasts until the agent restarts, and is recorded in the audit log.`,
		Example: "  debvisor node log-level node1\n  debvisor node log-level node1 raft debug --for 15m\n  debvisor node log-level node1 default",
		Args:    between(1, 3, "NODE", "COMPONENT", "LEVEL"), ValidArgsFunction: a.completeArgs(nodes()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) (err error) {
		rest, names := args[1:], strings.Join(telemetry.LevelNames(), ", ")
		if n := len(rest); n > 0 && slices.Contains(telemetry.LevelNames(), rest[n-1]) {
			set.Level, rest = rest[n-1], rest[:n-1]
		}
		switch {
		case len(rest) > 1:
			return usage(cmd, "LEVEL is %q (allowed: %s)", rest[1], names)
		case set.For < 0 || set.For > telemetry.LogLevelForMax:
			return usage(cmd, "--for is %v (allowed: at most 168h)", set.For)
		case set.For > 0 && (set.Level == "" || set.Level == telemetry.LevelDefault):
			return usage(cmd, "--for needs a LEVEL other than default")
		}
		var levels *telemetry.LogLevels
		if set.Component = strings.Join(rest, ""); set.Level == "" {
			levels, err = c.LogLevels(ctx, args[0])
		} else {
			levels, err = c.SetLogLevel(ctx, args[0], set)
		}
		if err != nil {
			return err
		}
		levels.Components = slices.DeleteFunc(levels.Components, func(l telemetry.LogLevel) bool {
			return set.Component != "" && l.Component != set.Component
		})
		if len(levels.Components) == 0 {
			return usage(cmd, "%q is neither a level (%s) nor a component; list them with: debvisor node log-level %s",
				set.Component, names, args[0])
		}
		t := table{titles: []string{"COMPONENT", "LEVEL", "RESETS IN"}}
		for _, l := range levels.Components {
			left := "-"
			if !l.Until.IsZero() {
				left = age(l.Until.Add(time.Second), a.wallNow())
			}
			t.rows = append(t.rows, []string{clean(l.Component), clean(l.Level), left})
		}
		return a.printTable(levels, t)
	})
	cmd.Flags().DurationVar(&set.For, "for", 0, "return to the default level after this time, e.g. 15m")
	return cmd
}
