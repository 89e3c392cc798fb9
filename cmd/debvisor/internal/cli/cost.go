package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/cost"
)

const notMetering = "Metering is not enabled. It starts with the first price, budget or cost_config; see: debvisor cost --help"

func costCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "cost", Short: "Report cost and energy, and find savings",
		Long: `Reports cost and energy, and finds savings. Metering starts with a price:

  debvisor cost price-book create standard --currency EUR --cpu-hour 0.012
  debvisor cost price-book assign standard --tenant shop

Reports cover all tenants that you may see. With --tenant they cover that tenant
and those below it. Months and days are in UTC.`,
		Example: "  debvisor cost report --by vm\n  debvisor cost analyze"}
	cmd.AddCommand(costReportCommand(a), costAnalyzeCommand(a), costEnergyCommand(a), costExportCommand(a), costPricingCommand(a),
		optimizeCommand(a), costPowerCommand(a), priceBookCommand(a), nodeCostCommand(a))
	return cmd
}

// monthCommand makes a command of cost with the flag --month, and with --by if that has a default.
func (a *app) monthCommand(use, short, example, by string, run func(context.Context, *client.Client, cost.Query) error) *cobra.Command {
	var q cost.Query
	cmd := &cobra.Command{Use: use, Short: short, Args: exactly(),
		Example: "  debvisor cost " + use + "\n  debvisor cost " + use + " " + example}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		if now := a.now().UTC(); q.Month == "last" {
			q.Month = now.AddDate(0, 0, -now.Day()).Format(api.MonthLayout)
		}
		q.Tenant = a.tenant
		return run(ctx, c, q)
	})
	if by != "" {
		cmd.Flags().StringVar(&q.By, "by", by, "group by tenant, vm, node, month or label:KEY")
	}
	cmd.Flags().StringVar(&q.Month, "month", "", "month as YYYY-MM, or last; default: the current month")
	return cmd
}

func amountColumn[R any](title string, value func(*R) string) column[R] {
	return keptColumn(title, func(row *R) string { return cost.Round(value(row)) })
}

// withTotals returns the lines of a report followed by its totals, and the column that names them.
func withTotals(r *cost.Report) ([]cost.Line, column[cost.Line]) {
	lines := slices.Clone(r.Lines)
	for _, total := range r.Totals {
		total.Key = "(total)"
		lines = append(lines, total)
	}
	none := map[bool]string{true: "(not running)", false: "(no label)"}[r.By == api.KindNode]
	return lines, keptColumn(strings.ToUpper(strings.TrimPrefix(r.By, "label:")), func(l *cost.Line) string {
		if r.By == api.KindVM {
			return strings.TrimPrefix(l.Key, "vm/")
		}
		return cmp.Or(l.Key, none)
	})
}

func costReportCommand(a *app) *cobra.Command {
	return a.monthCommand("report", "Show the cost of a month", "--month last --by label:team", api.KindTenant,
		func(ctx context.Context, c *client.Client, q cost.Query) error {
			r, err := c.CostReport(ctx, q)
			if err != nil || a.structured() || !r.Metering {
				return a.costResult(r, err)
			}
			a.say(0, reportTitle(r))
			lines, key := withTotals(r)
			return showRows(a, "metered use", lines, key,
				amountColumn("COMPUTE", func(l *cost.Line) string { return l.Compute }),
				amountColumn("STORAGE", func(l *cost.Line) string { return l.Storage }),
				amountColumn("NETWORK", func(l *cost.Line) string { return l.Network }),
				amountColumn("COST", func(l *cost.Line) string { return l.Cost }),
				keptColumn("CURRENCY", func(l *cost.Line) string { return cmp.Or(l.Currency, "no price") }))
		})
}

// costResult shows a report that is not shown as a table.
func (a *app) costResult(r *cost.Report, err error) error {
	if err != nil {
		return err
	}
	return a.result(r, "%s", wrap(notMetering, a.limit(), 0, 0))
}

func reportTitle(r *cost.Report) string {
	text := fmt.Sprintf("%s, until %s.", r.Month, r.Through.Format("2006-01-02 15:04 UTC"))
	if r.Hash != "" {
		text = r.Month + ", closed."
	}
	if r.CoveragePercent != nil {
		text += fmt.Sprintf(" Nodes have reported traffic and energy for %g%% of that time.", *r.CoveragePercent)
	}
	if r.EstimatedSeconds > 0 {
		text += fmt.Sprintf(" The cluster was down for %s; use in that time is estimated.", time.Duration(r.EstimatedSeconds)*time.Second)
	}
	return text
}

func costEnergyCommand(a *app) *cobra.Command {
	return a.monthCommand("energy", "Show the energy and carbon of a month", "--by vm", api.KindNode,
		func(ctx context.Context, c *client.Client, q cost.Query) error {
			r, err := c.CostReport(ctx, q)
			if err != nil || a.structured() || !r.Metering {
				return a.costResult(r, err)
			}
			a.say(0, reportTitle(r))
			lines, key := withTotals(r)
			if r.By == api.KindNode && r.Operator != nil { // whole nodes, not only the shares of their VMs
				lines = nil
				for _, n := range r.Operator.Nodes {
					lines = append(lines, cost.Line{Key: n.Node, Energy: n.Energy})
				}
			}
			known := func(v *float64) string {
				if v == nil {
					return "unknown"
				}
				return fmt.Sprintf("%.3f", *v)
			}
			return showRows(a, "metered use", lines, key,
				keptColumn("KWH", func(l *cost.Line) string { return known(l.KWh) }),
				keptColumn("KG CO2E", func(l *cost.Line) string { return known(l.CarbonKg) }),
				keptColumn("SOURCE", func(l *cost.Line) string { return strings.Join(l.Sources, ", ") }))
		})
}

func costAnalyzeCommand(a *app) *cobra.Command {
	cmd := a.monthCommand("analyze", "Show the cost forecast, cost changes and waste", "--tenant shop", "",
		func(ctx context.Context, c *client.Client, q cost.Query) error {
			r, err := c.CostAnalysis(ctx, q.Tenant, q.Month)
			if err != nil {
				return err
			} else if a.structured() {
				return a.emit(r)
			}
			for _, f := range r.Forecasts {
				a.say(0, fmt.Sprintf("%s: %s %s so far, forecast %s. The month before: %s.", r.Month, cost.Round(f.Spent), f.Currency,
					cost.Round(f.Forecast), cost.Round(cmp.Or(f.Previous, "unknown"))))
			}
			for _, w := range r.Waste {
				a.say(0, fmt.Sprintf("Waste: %s %s a month in %d findings; see: debvisor cost optimize", cost.Round(w.Month), w.Currency, w.Findings))
			}
			a.showOperator(r.Operator)
			return showRows(a, "changes in cost", r.Changes, keptColumn("OBJECT", func(c *cost.Difference) string { return c.Object }),
				amountColumn("BEFORE", func(c *cost.Difference) string { return c.Previous }),
				amountColumn("FORECAST", func(c *cost.Difference) string { return c.Forecast }),
				keptColumn("CHANGE", func(c *cost.Difference) string { return cost.Signed(c.Change) + " " + c.Currency }),
				textColumn("REASON", func(c *cost.Difference) string { return c.Why }))
		})
	cmd.Aliases = []string{"analyse"}
	return cmd
}

func (a *app) showOperator(o *cost.Operator) {
	if o == nil || o.Cost == "0.00" {
		return
	}
	text := fmt.Sprintf("Your own cost so far: %s, of which %s for unallocated capacity.",
		strings.TrimSpace(cost.Round(o.Cost)+" "+o.Currency),
		cost.Round(o.Unallocated))
	if o.Margin != "" {
		text += " Margin: " + cost.Signed(o.Margin) + "."
	}
	if o.BreakEvenCPUHour != "" {
		text += fmt.Sprintf(" Break-even prices: cpu_hour %s and memory_gib_hour %s.", o.BreakEvenCPUHour, o.BreakEvenMemoryGiBHour)
	}
	a.say(0, text)
}

func costExportCommand(a *app) *cobra.Command {
	var format string
	var cmd *cobra.Command
	cmd = a.monthCommand("export", "Export a month's costs as FOCUS CSV", "--format focus --month last --out costs.csv", "",
		func(ctx context.Context, c *client.Client, q cost.Query) error {
			if !strings.EqualFold(format, "focus") && !strings.EqualFold(format, "csv") {
				return usage(cmd, "--format is %q; the only format is focus", format)
			}
			return c.ExportCosts(ctx, q.Tenant, q.Month, a.out)
		})
	cmd.Flags().StringVar(&format, "format", "focus", "file format: focus, which is CSV in FOCUS 1.2")
	return a.outForOutput(cmd)
}

func costPricingCommand(a *app) *cobra.Command {
	return &cobra.Command{Use: "pricing", Short: "Show the current prices for each tenant", Example: "  debvisor cost pricing",
		Args: exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Pricing(ctx, a.tenant)
			if err != nil {
				return err
			}
			return showRows(a, "tenants", all, keptColumn("TENANT", func(p *cost.Pricing) string { return p.Tenant }),
				keptColumn("MONTH", func(p *cost.Pricing) string { return strings.TrimSpace(cost.Round(p.Month) + " " + p.Currency) }),
				textColumn("PRICE BOOK", func(p *cost.Pricing) string { return p.PriceBook }),
				wideColumn("SET BY TENANT", func(p *cost.Pricing) string { return p.From }),
				keptColumn("PRICES", func(p *cost.Pricing) string { return rateText(p.Rate) }))
		})}
}

// showCosts writes how a plan changes the monthly cost.
func (a *app) showCosts(costs []api.PlannedCost) {
	for _, c := range costs {
		a.say(2, fmt.Sprintf("Cost: %s %s a month for tenant %s, new total %s", cost.Signed(c.Change), c.Currency, c.Tenant, cost.Round(c.Month)))
		if over, exceeded := strings.CutPrefix(c.BudgetLeft, "-"); exceeded {
			a.say(2, fmt.Sprintf("Budget %s is exceeded by %s %s", c.Budget, cost.Round(over), c.Currency))
		} else if c.Budget != "" {
			a.say(2, fmt.Sprintf("Budget %s has %s %s left", c.Budget, cost.Round(c.BudgetLeft), c.Currency))
		}
	}
}
