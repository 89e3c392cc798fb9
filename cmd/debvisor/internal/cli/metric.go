package cli

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/series"
)

const metricSparkWidth = 20

func metricCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "metric", Aliases: []string{"metrics"}, Short: "Query metric history and push custom metrics",
		Example: "  debvisor metric list\n  debvisor metric get vm_cpu_percent --since 7d"}
	cmd.AddCommand(metricAddCommand(a), metricGetCommand(a), metricListCommand(a), metricDeleteCommand(a), metricQueryCommand(a))
	return cmd
}

func metricAddCommand(a *app) *cobra.Command {
	var sample series.MetricSample
	var labels []string
	var at string
	cmd := &cobra.Command{
		Use: "add NAME VALUE", Short: "Push a value of a custom metric",
		Long: `Pushes one value of a custom metric of the tenant. VALUE is the level of a
gauge, the increment of a counter, or an observation of a histogram. Write --
before a negative value.`,
		Example: "  debvisor metric add queue_length 12 --label queue=mail\n  debvisor metric add orders_total 1 --type counter\n" +
			"  debvisor metric add checkout_seconds 0.3 --type histogram",
		Args: exactly("NAME", "VALUE"),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) (err error) {
		sample.Name = args[0]
		if sample.Value, err = strconv.ParseFloat(args[1], 64); err != nil || math.IsNaN(sample.Value) || math.IsInf(sample.Value, 0) {
			return usage(cmd, "VALUE is %q (allowed: a finite number)", args[1])
		}
		if slices.ContainsFunc(sample.Buckets, func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, 0) }) {
			return usage(cmd, "--buckets must be finite numbers; +Inf is always added")
		}
		if sample.Labels, err = parseLabels(cmd, labels); err != nil {
			return err
		}
		if sample.Time, err = a.metricTime(cmd, at); err != nil {
			return err
		}
		if err := c.PushMetrics(ctx, a.tenantName(), sample); err != nil {
			return err
		}
		return a.result(sample, "%s %s recorded", sample.Type, sample.Name)
	})
	f := cmd.Flags()
	f.StringVar(&at, "at", "", "record a gauge at this time, up to 1h ago (default: now)")
	f.Float64SliceVar(&sample.Buckets, "buckets", nil, "upper bounds of a histogram's buckets; 0.005 to 10 if omitted")
	f.StringArrayVar(&labels, "label", nil, "set a label, as KEY=VALUE; may be repeated")
	f.StringVar(&sample.Type, "type", series.Gauge, "type of the metric: gauge, counter or histogram")
	return cmd
}

// metricTime reads --at: a time, or how long ago. The empty text gives the zero time.
func (a *app) metricTime(cmd *cobra.Command, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ago, err := time.ParseDuration(pointArg(text)); err == nil {
		return a.askTime(cmd.Context()).Add(-ago), nil
	}
	at, err := time.Parse(time.RFC3339, pointArg(text))
	if err != nil {
		return at, usage(cmd, "--at is %q (allowed: a time such as 2026-01-31T12:00:00Z, or an age such as 10m)", text)
	}
	return at, nil
}

// metricRange holds the flags of a query.
type metricRange struct {
	at          string
	since, step time.Duration
}

func (r *metricRange) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.at, "at", "", "end at this time, or this long ago (default: now)")
	cmd.Flags().DurationVar(&r.since, "since", 0, "show this much history, e.g. 6h or 30d (default: one value)")
	cmd.Flags().DurationVar(&r.step, "step", 0, "time between two points (default: 1m, 5m or 1h, to suit --since)")
}

func (r *metricRange) show(ctx context.Context, a *app, c *client.Client, cmd *cobra.Command, expr string) error {
	end, err := a.metricTime(cmd, r.at)
	if err != nil {
		return err
	}
	if r.since < 0 || r.step < 0 || r.step > 0 && r.since == 0 {
		return usage(cmd, "--since and --step must be positive, and --step needs --since")
	}
	var result *client.QueryResult
	if r.since == 0 {
		result, err = c.Query(ctx, expr, end)
	} else {
		if end.IsZero() {
			end = a.askTime(ctx)
		}
		result, err = c.QueryRange(ctx, expr, end.Add(-r.since), end, r.stepOrDefault())
	}
	if err != nil {
		return err
	}
	for _, w := range result.Warnings {
		a.notef("warning: %s", clean(w))
	}
	if a.structured() {
		for i := range result.Series { // JSON has no NaN or infinity
			s := &result.Series[i]
			s.Points = slices.DeleteFunc(s.Points, func(p series.Point) bool { return math.IsNaN(p.V) || math.IsInf(p.V, 0) })
		}
		return a.emit(result)
	}
	a.printf("%s", metricTable(result.Series, a.limit()))
	return nil
}

func (r *metricRange) stepOrDefault() time.Duration {
	switch {
	case r.step > 0:
		return r.step
	case r.since <= 6*time.Hour:
		return time.Minute
	case r.since <= 7*24*time.Hour:
		return 5 * time.Minute
	}
	return time.Hour
}

func metricTable(all []series.Series, limit int) string {
	if len(all) == 0 {
		return "no data; a value is current for 5 minutes, and --since shows older ones\n"
	}
	ranged := slices.ContainsFunc(all, func(s series.Series) bool { return len(s.Points) > 1 })
	oneMetric := !slices.ContainsFunc(all, func(s series.Series) bool { return s.Labels["__name__"] != all[0].Labels["__name__"] })
	t := table{titles: []string{"SERIES", "VALUE"}, keep: []bool{false, true}}
	if ranged {
		t = table{titles: []string{"SERIES", "MIN", "MAX", "LAST", "HISTORY"}, keep: []bool{false, true, true, true, true}}
	}
	for _, s := range all {
		var labels []string
		for _, key := range slices.Sorted(maps.Keys(s.Labels)) {
			if key != "__name__" {
				labels = append(labels, key+"="+s.Labels[key])
			}
		}
		name := strings.Join(labels, ",")
		if !oneMetric {
			name = s.Labels["__name__"] + " " + name
		}
		values := courseOf(s.Points, func(p series.Point) float64 { return p.V })
		row := []string{dash(clean(name)), metricValue(values[len(values)-1])}
		if ranged {
			row = []string{row[0], metricValue(slices.Min(values)), metricValue(slices.Max(values)), row[1], spark(peaks(values), 0)}
		}
		t.rows = append(t.rows, row)
	}
	return t.render(limit)
}

// peaks shortens values to the width of a table's column, keeping the highest of each part.
func peaks(values []float64) (out []float64) {
	for part := range slices.Chunk(values, (len(values)+metricSparkWidth-1)/metricSparkWidth) {
		if peak := slices.Max(part); math.IsNaN(peak) || math.IsInf(peak, 0) {
			out = append(out, 0)
		} else {
			out = append(out, peak)
		}
	}
	return out
}

func metricValue(v float64) string {
	if size := math.Abs(v); size >= 1000 && size < 1e15 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}

func metricGetCommand(a *app) *cobra.Command {
	var r metricRange
	var pairs []string
	cmd := &cobra.Command{
		Use: "get NAME", Aliases: []string{"show"}, Short: "Show the values of a metric",
		Long: `Shows the current value of each series of a metric, or its history with --since.
NAME gives the mean of each step; NAME:min and NAME:max give the extremes.`,
		Example: "  debvisor metric get pool_used_bytes\n  debvisor metric get vm_cpu_percent:max --label vm=web --since 30d",
		Args:    exactly("NAME"),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		labels, err := parseLabelFilter(cmd, pairs)
		if err != nil {
			return err
		}
		matchers := []string{fmt.Sprintf("__name__=%q", args[0])}
		for key, value := range labels {
			matchers = append(matchers, fmt.Sprintf("%q=%q", key, value))
		}
		if labels[api.KindTenant] == "" {
			matchers = append(matchers, a.tenantMatcher())
		}
		return r.show(ctx, a, c, cmd, "{"+strings.Join(matchers, ",")+"}")
	})
	r.flags(cmd)
	cmd.Flags().StringArrayVar(&pairs, "label", nil, "show only series with this label, as KEY=VALUE; may be repeated")
	return cmd
}

// tenantMatcher selects the series of the current tenant, and those of no tenant.
func (a *app) tenantMatcher() string { return fmt.Sprintf("tenant=~%q", a.tenantName()+"|") }

func metricQueryCommand(a *app) *cobra.Command {
	var r metricRange
	cmd := &cobra.Command{
		Use: "query EXPRESSION", Short: "Evaluate a PromQL expression",
		Long:    "Evaluates a PromQL expression over all series that you may see, in all tenants.",
		Example: "  debvisor metric query 'topk(3, vm_cpu_percent)'\n  debvisor metric query 'avg(node_cpu_percent)' --since 7d -o json",
		Args:    exactly("EXPRESSION"),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		return r.show(ctx, a, c, cmd, args[0])
	})
	r.flags(cmd)
	return cmd
}

func metricListCommand(a *app) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the metrics that have history",
		Example: "  debvisor metric list\n  debvisor metric list --tenant shop -o json", Args: exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			var shown []string
			for first := true; ; first = false {
				names, err := c.MetricNames(ctx, `{__name__!="",`+a.tenantMatcher()+"}")
				if err == nil && (first || !slices.Equal(names, shown)) {
					shown, err = names, a.showMetricNames(names)
				}
				if err != nil || !watch {
					return ignoreEnd(ctx, err)
				}
				select {
				case <-ctx.Done():
					return nil
				case <-time.After(api.StatsInterval):
				}
			}
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the list whenever it changes")
	return cmd
}

func (a *app) showMetricNames(names []string) error {
	type item struct {
		Name   string `json:"name"`
		Origin string `json:"origin"`
	}
	items, t := []item{}, table{titles: []string{"NAME", "ORIGIN"}, keep: []bool{true, true}}
	for _, name := range names {
		one := item{name, "custom"}
		if series.BuiltIn(name) {
			one.Origin = "built-in"
		}
		items, t.rows = append(items, one), append(t.rows, []string{clean(one.Name), one.Origin})
	}
	if len(names) == 0 {
		return a.result(items, "no metrics")
	}
	return a.result(items, "%s", strings.TrimSuffix(t.render(a.limit()), "\n"))
}

func metricDeleteCommand(a *app) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a custom metric and its history",
		Example: "  debvisor metric delete queue_length", Args: exactly("NAME"),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if !yes {
				if ok, err := a.consent("permanently delete the history of " + clean(args[0]) + "?"); err != nil || !ok {
					return err
				}
			}
			if err := c.DeleteMetric(ctx, a.tenantName(), args[0]); err != nil {
				return err
			}
			return a.result(map[string]string{"deleted": args[0]}, "metric %s deleted", clean(args[0]))
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}
