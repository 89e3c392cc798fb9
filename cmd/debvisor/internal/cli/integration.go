package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func integrationCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "integration", Short: "Check the health of external systems",
		Example: "  debvisor integration status"}
	cmd.AddCommand(&cobra.Command{
		Use: "status", Short: "Show the health of each external system", Args: exactly(),
		Long: `Shows the result of the last contact with OTLP collectors, audit streams, secret
stores, sign-in providers, backup stores, BMCs and alert receivers. It sends
nothing to these systems.`,
		Example: "  debvisor integration status\n  debvisor integration status -o json",
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := c.Integrations(ctx)
			if err != nil {
				return err
			}
			defer a.noteSilent(list.Silent)
			if len(list.Items) == 0 {
				return a.result(list, "no external systems are configured")
			}
			t := table{titles: []string{"TYPE", "NAME", "NODE", "STATE", "AGE", "DETAILS"}, keep: []bool{true, true, true, true, true}, wrap: true}
			for _, i := range list.Items {
				if i.Type == api.KindBoard {
					i.Type = "bmc"
				}
				name := strings.TrimSuffix(i.Name+"/"+i.Part, "/")
				t.rows = append(t.rows, []string{i.Type, clean(name), dash(i.Node), i.State, age(a.wallNow(), i.At), clean(i.Detail)})
			}
			return a.printTable(list, t)
		}),
	})
	return cmd
}
