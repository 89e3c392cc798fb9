package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/cost"
)

func budgetCommand(a *app) *cobra.Command {
	n := subNoun[api.Budget](api.KindBudget, "budget", "budgets",
		keptColumn("MONTH", func(b *api.Budget) string { return b.Month }),
		keptColumn("WARN AT PERCENT", func(b *api.Budget) string { return strings.Trim(fmt.Sprint(b.Thresholds()), "[]") }),
		keptColumn("THEN", func(b *api.Budget) string { return cmp.Or(b.Then, api.BudgetAlert) }))
	b := &api.Budget{}
	create := createCommand(a, &creation[api.Budget, *api.Budget]{kind: api.KindBudget,
		example: "  debvisor budget create monthly --tenant shop --month 500 --warn 50,80,100",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&b.Month, "month", "", "monthly limit, in the currency of the prices")
			cmd.Flags().StringVar(&b.Then, "then", "", "action at the limit: alert (default) or refuse_growth")
			cmd.Flags().IntSliceVar(&b.Warn, "warn", nil, "percentages that fire an alert; default: 80,100")
		},
		build: func(context.Context, *cobra.Command, *client.Client) (*api.Budget, error) { return b, nil }})
	status := &cobra.Command{Use: "status", Short: "Show budgets with this month's cost and forecast", Args: exactly(),
		Example: "  debvisor budget status\n  debvisor budget status --tenant shop",
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.BudgetStatus(ctx, a.tenant)
			if err != nil {
				return err
			}
			type row = cost.BudgetStatus
			return showRows(a, "budgets", all, keptColumn("BUDGET", func(s *row) string { return api.Key(s.Tenant, s.Name) }),
				keptColumn("MONTH", func(s *row) string { return cost.Round(s.Month) + " " + cmp.Or(s.Currency, "(no prices)") }),
				amountColumn("SPENT", func(s *row) string { return s.Spent }),
				keptColumn("FORECAST", func(s *row) string { return fmt.Sprintf("%s (%.0f%%)", cost.Round(s.Forecast), s.Percent) }),
				amountColumn("ALLOCATED", func(s *row) string { return s.Allocated }),
				textColumn("THEN", func(s *row) string { return s.Then }))
		})}
	cmd := n.command(a, create, n.deleteCommand(a, ""), status)
	cmd.Short, create.Short = "Manage monthly budgets", "Create a budget"
	return cmd
}
