package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// The course of a value is drawn in blocks of eight heights.
const (
	sparkBlocks = "▁▂▃▄▅▆▇█"
	sparkWidth  = 40
	poolWidth   = 16 // of the course of a pool, beside its sizes
)

// courseFlags are the window and the step of statistics.
type courseFlags struct{ window, step time.Duration }

func (f *courseFlags) flags(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&f.window, "window", 10*time.Minute, "length of the history to graph, at most 1h")
	cmd.Flags().DurationVar(&f.step, "step", 0, "time per bar of the graph, at least 10s (default: the graph fills one line)")
}

// settle gives the line as many points as it has places.
func (f *courseFlags) settle(places int) (window, step time.Duration) {
	if f.step == 0 {
		whole := f.window/time.Duration(places) + api.StatsResolution - 1
		return f.window, max(api.StatsResolution, whole.Truncate(api.StatsResolution))
	}
	return f.window, f.step
}

// course is one line: a value now, and how it came there.
type course struct {
	name   string
	now    string
	values []float64
	top    float64 // of the scale, at least
}

// render draws lines of at most 80 columns.
func renderCourses(courses []course) string {
	var b strings.Builder
	for _, c := range courses {
		fmt.Fprintf(&b, "%s\n", strings.TrimRight(fmt.Sprintf("%-14s %-22s %s", c.name, c.now, spark(c.values, c.top)), " "))
	}
	return b.String()
}

// spark draws the last values of a course, from zero to the highest of them
// or to top.
func spark(values []float64, top float64) string {
	if extra := len(values) - sparkWidth; extra > 0 {
		values = values[extra:]
	}
	for _, v := range values {
		top = max(top, v)
	}
	blocks := []rune(sparkBlocks)
	var b strings.Builder
	for _, v := range values {
		level := 0
		if top > 0 {
			level = min(len(blocks)-1, int(v/top*float64(len(blocks))))
		}
		b.WriteRune(blocks[max(0, level)])
	}
	return b.String()
}

// courseOf takes one value of each point.
func courseOf[P any](points []P, value func(P) float64) []float64 {
	out := make([]float64, 0, len(points))
	for _, p := range points {
		out = append(out, value(p))
	}
	return out
}

func percent(v float64) string { return fmt.Sprintf("%.1f %%", v) }

// perSecond is a rate of bytes.
func perSecond(v float64) string { return api.FormatSize(int64(v)) + "/s" }

func usedOf(used, total int64) string {
	return api.FormatSize(used) + " of " + api.FormatSize(total)
}

func vmStatsCommand(a *app) *cobra.Command {
	var f courseFlags
	cmd := &cobra.Command{
		Use: "stats NAME", Short: "Show a VM's current and recent resource usage",
		Example: "  debvisor vm stats web\n  debvisor vm stats web --window 1h -o json",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			window, step := f.settle(sparkWidth)
			s, err := c.VMStats(ctx, a.tenantName(), args[0], window, step)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(s)
			}
			a.printf("%s", vmStatsText(s))
			return nil
		}),
	}
	f.flags(cmd)
	return cmd
}

// vcpuPercent is the CPU usage of a VM as the panel and the metric history show it: 100 is all its vCPUs.
func vcpuPercent(u api.VMUsage, cpus int) float64 {
	return min(100, u.CPUPercent/float64(max(cpus, 1)))
}

func vmStatsText(s *api.VMStats) string {
	p, of := s.Points, func(value func(api.VMUsage) float64) []float64 { return courseOf(s.Points, value) }
	n := s.Now
	out := fmt.Sprintf("vm %s on %s, %d CPUs%s\n\n", clean(s.Name), clean(s.Node), s.CPUs, spanText(min(len(p), sparkWidth), s.StepSeconds))
	out += renderCourses([]course{
		{"cpu", percent(vcpuPercent(n, s.CPUs)), of(func(u api.VMUsage) float64 { return vcpuPercent(u, s.CPUs) }), 100},
		{"memory", usedOf(n.MemoryRSSBytes, n.MemoryBytes), of(func(u api.VMUsage) float64 { return float64(u.MemoryRSSBytes) }), float64(n.MemoryBytes)},
		{"disk read", perSecond(n.DiskReadRate), of(func(u api.VMUsage) float64 { return u.DiskReadRate }), 1},
		{"disk write", perSecond(n.DiskWriteRate), of(func(u api.VMUsage) float64 { return u.DiskWriteRate }), 1},
		{"disk reads", operationsText(n.DiskReadsRate, n.DiskReadLatency), of(func(u api.VMUsage) float64 { return u.DiskReadsRate }), 1},
		{"disk writes", operationsText(n.DiskWritesRate, n.DiskWriteLatency), of(func(u api.VMUsage) float64 { return u.DiskWritesRate }), 1},
		{"net receive", perSecond(n.NetReceiveRate), of(func(u api.VMUsage) float64 { return u.NetReceiveRate }), 1},
		{"net send", perSecond(n.NetSendRate), of(func(u api.VMUsage) float64 { return u.NetSendRate }), 1},
		{"net drops", fmt.Sprintf("%.1f/s", n.NetDropsRate), of(func(u api.VMUsage) float64 { return u.NetDropsRate }), 1},
	})
	if len(s.Disks)+len(s.NICs) == 0 {
		return out
	}
	t := table{titles: []string{"DEVICE", "READ/RECEIVE", "WRITE/SEND", "OPERATIONS", "LATENCY"}, keep: make([]bool, 5)}
	for _, d := range s.Disks {
		t.rows = append(t.rows, []string{d.Name, perSecond(d.ReadRate), perSecond(d.WriteRate), fmt.Sprintf("%.0f + %.0f/s", d.ReadsRate, d.WritesRate),
			latencyText(d)})
	}
	for _, n := range s.NICs {
		t.rows = append(t.rows, []string{n.Name, perSecond(n.ReceiveRate), perSecond(n.SendRate), fmt.Sprintf("%.0f + %.0f/s", n.ReceivePacketsRate, n.SendPacketsRate), "-"})
	}
	return out + "\n" + t.render(widthDefault)
}

// operationsText omits a latency of 0: there was no operation, or the hypervisor does not time them.
func operationsText(rate, latency float64) string {
	if latency == 0 {
		return fmt.Sprintf("%.0f/s", rate)
	}
	return fmt.Sprintf("%.0f/s, %.1f ms", rate, latency)
}

func latencyText(d api.DiskUsage) string {
	if d.ReadLatency == 0 && d.WriteLatency == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f, %.1f ms", d.ReadLatency, d.WriteLatency)
}

// spanText says what the drawn course covers.
func spanText(drawn, stepSeconds int) string {
	if drawn == 0 {
		return "; no history for this period"
	}
	step := time.Duration(stepSeconds) * time.Second
	return fmt.Sprintf("; %s per bar, %s in total", api.TimeSpan(step), api.TimeSpan(time.Duration(drawn)*step))
}

func nodeStatsCommand(a *app) *cobra.Command {
	var f courseFlags
	cmd := &cobra.Command{
		Use: "stats NAME", Short: "Show a node's current and recent resource usage",
		Example: "  debvisor node stats node1\n  debvisor node stats node1 --window 1h -o json",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			window, step := f.settle(sparkWidth)
			s, err := c.NodeStats(ctx, args[0], window, step)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(s)
			}
			a.printf("%s", nodeStatsText(s))
			return nil
		}),
	}
	f.flags(cmd)
	return cmd
}

func nodeStatsText(s *api.NodeStats) string {
	of := func(value func(api.NodeUsage) float64) []float64 { return courseOf(s.Points, value) }
	n := s.Now
	out := fmt.Sprintf("node %s, %d CPUs, %d VMs running%s\n\n", clean(s.Node), s.CPUs, s.VMs, spanText(min(len(s.Points), sparkWidth),
		s.StepSeconds))
	return out + renderCourses([]course{
		{"cpu", percent(n.CPUPercent), of(func(u api.NodeUsage) float64 { return u.CPUPercent }), 100},
		{"load", fmt.Sprintf("%.2f", n.Load), of(func(u api.NodeUsage) float64 { return u.Load }), float64(s.CPUs)},
		{"memory", usedOf(n.MemoryUsedBytes, s.MemoryBytes), of(func(u api.NodeUsage) float64 { return float64(u.MemoryUsedBytes) }), float64(s.MemoryBytes)},
		{"disk read", perSecond(n.DiskReadRate), of(func(u api.NodeUsage) float64 { return u.DiskReadRate }), 1},
		{"disk write", perSecond(n.DiskWriteRate), of(func(u api.NodeUsage) float64 { return u.DiskWriteRate }), 1},
		{"net receive", perSecond(n.NetReceiveRate), of(func(u api.NodeUsage) float64 { return u.NetReceiveRate }), 1},
		{"net send", perSecond(n.NetSendRate), of(func(u api.NodeUsage) float64 { return u.NetSendRate }), 1},
	})
}

func poolStatsCommand(a *app) *cobra.Command {
	var f courseFlags
	cmd := &cobra.Command{
		Use: "stats NAME", Short: "Show a pool's current and recent space usage",
		Example: "  debvisor pool stats local\n  debvisor pool stats local --window 1h -o json",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(pools()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			window, step := f.settle(poolWidth)
			s, err := c.PoolStats(ctx, args[0], window, step)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(s)
			}
			a.printf("%s", poolStatsText(s, a.limit()))
			return nil
		}),
	}
	f.flags(cmd)
	return cmd
}

// poolStatsText has a line for each node, and of a pool that all see alike one line and
// those nodes that cannot use it.
func poolStatsText(s *api.PoolStats, limit int) string {
	t := table{titles: []string{"NODE", "USED", "FREE", "TOTAL", "HISTORY"}, keep: make([]bool, 5)}
	longest := 0
	line := func(name string, u *api.PoolUsage) {
		points := u.Points[max(0, len(u.Points)-poolWidth):]
		longest = max(longest, len(points))
		last := spark(courseOf(points, func(p api.PoolSpace) float64 { return float64(p.UsedBytes) }), float64(u.TotalBytes))
		if u.Reason != "" {
			last = u.Reason
		}
		t.rows = append(t.rows, []string{name, api.FormatSize(u.UsedBytes), api.FormatSize(u.FreeBytes), api.FormatSize(u.TotalBytes), dash(last)})
	}
	if s.Shared {
		line("all", &api.PoolUsage{TotalBytes: s.TotalBytes, UsedBytes: s.UsedBytes, FreeBytes: s.FreeBytes, Points: s.Points})
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; !s.Shared || n.Reason != "" {
			line(n.Node, n)
		}
	}
	free := api.FormatSize(s.FreeBytes) + " free"
	if s.TrashBytes > 0 {
		free += ", " + api.FormatSize(s.TrashBytes) + " in the trash"
	}
	return fmt.Sprintf("pool %s: %s used, %s\n%s\n\n%s%s", clean(s.Pool), usedOf(s.UsedBytes, s.TotalBytes), free,
		strings.TrimPrefix(spanText(longest, s.StepSeconds), "; "), t.render(limit), missingText(s.Missing))
}

// missingText names the nodes that gave no answer.
func missingText(missing []api.MissingNode) (out string) {
	for _, m := range missing {
		out += fmt.Sprintf("no data from %s: %s\n", clean(m.Node), clean(m.Reason))
	}
	return out
}
