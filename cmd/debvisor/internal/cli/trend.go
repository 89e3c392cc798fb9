package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/series"
)

func trendCommand(a *app) *cobra.Command {
	var all bool
	list := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the trends of CPU, memory and pool space", Args: exactly(),
		Example: "  debvisor trend list\n  debvisor trend list --all -o wide",
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			trends, err := c.Trends(ctx, "")
			if err != nil {
				return err
			}
			return a.showTrends("trends", slices.DeleteFunc(trends, func(t series.Trend) bool { return !all && t.Direction == "none" }))
		})}
	list.Flags().BoolVar(&all, "all", false, "also list metrics without a trend")
	cmd := &cobra.Command{Use: "trend", Short: "Show trends and capacity forecasts", Example: "  debvisor trend analyze pool/local"}
	cmd.AddCommand(list, a.measuredCommand("trend analyze", "Show the trends of a VM, node, pool or metric over 30 days",
		func(ctx context.Context, c *client.Client, kind, key string) error {
			if kind != api.BaselineKindMetric {
				if _, err := c.ObjectMetrics(ctx, kind, key, time.Hour); err != nil { // says if it does not exist
					return err
				}
			}
			trends, err := c.Trends(ctx, kind+"/"+key)
			if err != nil {
				return err
			}
			return a.showTrends("history yet", trends)
		}))
	return cmd
}

func (a *app) showTrends(many string, trends []series.Trend) error {
	type row = series.Trend
	return showRows(a, many, trends,
		textColumn("OBJECT", func(t *row) string { return strings.TrimSuffix(t.Kind+"/"+t.Object+"@"+t.Node, "@") }),
		textColumn("METRIC", func(t *row) string { return shortMetric(t.Kind, t.Metric, t.Series) }),
		wideColumn("NOW", func(t *row) string { return series.Format(t.Metric, t.Current) }),
		wideColumn("DIRECTION", func(t *row) string { return t.Direction }),
		wideColumn("PER DAY", func(t *row) string { return series.Format(t.Metric, t.SlopePerDay) }),
		keptColumn("CONFIDENCE", func(t *row) string { return fmt.Sprintf("%.0f%%", 100*t.Confidence) }),
		keptColumn("TREND", func(t *row) string { return t.Summary }))
}

func listAnomaliesCommand(a *app) *cobra.Command {
	var since time.Duration
	cmd := a.measuredCommand("anomaly list", "List the anomalies of a VM, node, pool or custom metric",
		func(ctx context.Context, c *client.Client, kind, key string) error {
			past, err := c.ObjectMetrics(ctx, kind, key, since)
			if err != nil {
				return err
			}
			if past.Learning {
				a.notef("still learning: anomalies are reported after three days of history")
			}
			type row = series.Anomaly
			return showRows(a, "anomalies", past.Anomalies,
				keptColumn("START", func(n *row) string { return timeOrNone(n.Start) }),
				textColumn("METRIC", func(n *row) string { return shortMetric(kind, n.Metric, n.Series) }),
				keptColumn("VALUE", func(n *row) string { return series.Format(n.Metric, n.Value) }),
				keptColumn("EXPECTED", func(n *row) string { return series.Format(n.Metric, n.Low) + " to " + series.Format(n.Metric, n.High) }),
				wideColumn("END", func(n *row) string { return timeOrNone(n.End) }),
				wideColumn("CHANGES BEFORE", func(n *row) (text string) {
					for _, c := range n.Changes {
						text += fmt.Sprintf("; %s by %s at index %d", c.Op, c.By, c.Index)
					}
					return strings.TrimPrefix(text, "; ")
				}))
		})
	cmd.Flags().DurationVar(&since, "since", 7*24*time.Hour, "how far to look back, up to 28d")
	return cmd
}
