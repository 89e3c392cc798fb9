package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/telemetry"
)

func traceCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "trace", Short: "Follow requests and tasks across nodes",
		Long: `Nodes keep the traces of failed and slow requests, tasks and job runs in memory,
and a sample of all others. No collector is needed.`,
		Example: "  debvisor trace list --kept error\n  debvisor trace show 4bf92f3577b34da6a3ce929d0e0e4736",
	}
	cmd.AddCommand(listTracesCommand(a), showTraceCommand(a))
	return cmd
}

func listTracesCommand(a *app) *cobra.Command {
	var f client.TraceFilter
	var watch bool
	cmd := &cobra.Command{
		Use: "list", Short: "List kept traces, newest first", Args: exactly(),
		Example: "  debvisor trace list\n  debvisor trace list --kept slow --min-duration 2s",
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		if !slices.Contains([]string{"", telemetry.KeptError, telemetry.KeptSlow, telemetry.KeptSampled}, f.Kept) {
			return usage(cmd, "--kept is %q (allowed: error, slow, sampled)", f.Kept)
		}
		if f.Limit < 1 || f.Limit > telemetry.TracesMax || f.MinDuration < 0 {
			return usage(cmd, "--limit must be 1 to %d, and --min-duration must not be negative", telemetry.TracesMax)
		}
		for {
			list, err := c.Traces(ctx, f)
			if err == nil {
				err = a.showTraces(list, watch)
			}
			if watch && ctx.Err() != nil {
				return nil
			} else if err != nil || !watch {
				return err
			}
			select {
			case <-ctx.Done():
			case <-time.After(statusEvery):
			}
		}
	})
	cmd.Flags().StringVar(&f.Kept, "kept", "", "list only traces kept for this reason: error, slow or sampled")
	cmd.Flags().IntVar(&f.Limit, "limit", telemetry.TracesDefault, "list at most N traces")
	cmd.Flags().DurationVar(&f.MinDuration, "min-duration", 0, "list only traces that took at least this long, e.g. 500ms")
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the list every 2 s")
	return cmd
}

func (a *app) showTraces(list *telemetry.TraceList, watch bool) error {
	defer a.noteSilent(list.Silent)
	if watch && a.structured() {
		return a.emitLine(list)
	}
	if len(list.Items) == 0 {
		return a.result(list, "no kept traces")
	}
	t := table{titles: []string{"TRACE", "AGE", "DURATION", "KEPT", "OPERATION"}, keep: []bool{true, true, true, true}}
	for _, s := range list.Items {
		operation := s.Name
		if s.Request {
			operation, _, _ = strings.Cut(s.Name, " ") // the path replaces the route
		}
		t.rows = append(t.rows, []string{s.ID, age(a.wallNow(), s.Start), spanDuration(s.End.Sub(s.Start)), s.Kept,
			clean(operation + " " + s.Object)})
	}
	return a.printTable(list, t)
}

func (a *app) noteSilent(nodes []telemetry.SilentNode) {
	for _, n := range nodes {
		a.notef("warning: node %s did not answer, so its part is missing: %s", clean(n.Node), clean(n.Reason))
	}
}

func spanDuration(d time.Duration) string {
	if d.Abs() >= time.Second {
		return d.Round(10 * time.Millisecond).String()
	}
	return strconv.FormatFloat(d.Seconds()*1000, 'f', 1, 64) + "ms"
}

func showTraceCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show ID", Short: "Show the spans of a trace as a tree", Args: exactly("ID"),
		Long: `Shows each step of a trace with its node and duration. The ID is in the output
of "trace list", in the log line of a slow request, and in the X-Trace-Id header
of a response. With -o wide it also shows the attributes.`,
		Example: "  debvisor trace show 4bf92f3577b34da6a3ce929d0e0e4736 -o wide",
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			found, err := c.Trace(ctx, args[0])
			if err != nil {
				return err
			}
			defer a.noteSilent(found.Silent)
			if found.Dropped > 0 {
				defer a.notef("warning: %d spans were over the limit of one trace, and are missing", found.Dropped)
			}
			return a.printTable(found, spanTable(found.Spans, a.format == formatWide))
		}),
	}
}

// spanTable puts each span below its parent. A span whose parent is missing, e.g. in the caller's program, is a root.
func spanTable(spans []telemetry.TraceSpan, wide bool) table {
	t := table{titles: []string{"SPAN", "NODE", "START", "DURATION", "DETAILS"}, keep: []bool{true, true, true, true}}
	known, shown := map[string]bool{}, map[int]bool{}
	for _, s := range spans {
		known[s.ID] = true
	}
	var add func(i, depth int)
	add = func(i, depth int) {
		s := &spans[i]
		shown[i] = true
		t.rows = append(t.rows, []string{strings.Repeat("  ", depth) + clean(s.Name), clean(s.Node),
			"+" + spanDuration(s.Start.Sub(spans[0].Start)), spanDuration(s.Duration), clean(spanDetails(s, wide))})
		for child := range spans {
			if spans[child].Parent == s.ID && !shown[child] {
				add(child, depth+1)
			}
		}
	}
	for i, s := range spans {
		if !known[s.Parent] {
			add(i, 0)
		}
	}
	return t
}

func spanDetails(s *telemetry.TraceSpan, wide bool) string {
	var parts []string
	if s.Error != "" {
		parts = append(parts, "error: "+s.Error)
	}
	for _, key := range slices.Sorted(maps.Keys(s.Attributes)) {
		if wide {
			parts = append(parts, fmt.Sprintf("%s=%s", key, s.Attributes[key]))
		} else if slices.Contains([]string{"url.path", "debvisor.op", "debvisor.task", "debvisor.object", "debvisor.leader"}, key) {
			parts = append(parts, s.Attributes[key])
		}
	}
	return strings.Join(parts, ", ")
}
