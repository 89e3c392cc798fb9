package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/cost"
)

func costPowerCommand(a *app) *cobra.Command {
	reading := func(v *float64, unit string) string {
		if v == nil {
			return "unknown"
		}
		return fmt.Sprintf("%.0f %s", *v, unit)
	}
	return &cobra.Command{Use: "power", Short: "Show the current power and CPU temperature of each node", Args: exactly(),
		Long: `Shows each node's power from its BMC (redfish), from its CPU's counters (rapl),
or as an estimate from the watts of a node_cost. Nodes measure once the cluster
has a price, a budget or another cost setting.`,
		Example: "  debvisor cost power\n  debvisor cost power -o json",
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			nodes, err := c.NodePower(ctx)
			if err != nil {
				return err
			}
			type row = cost.NodePower
			if !a.structured() && !slices.ContainsFunc(nodes, func(n row) bool { return n.Watts != nil }) {
				defer a.notef("no node reports its power; declare a node_cost with watts, or a cost_config")
			}
			return showRows(a, "nodes", nodes,
				textColumn("NODE", func(n *row) string { return n.Node }),
				keptColumn("POWER", func(n *row) string { return reading(n.Watts, "W") }),
				keptColumn("SOURCE", func(n *row) string { return cmp.Or(n.Source, "unknown") }),
				keptColumn("TEMPERATURE", func(n *row) string { return reading(n.Celsius, "°C") }))
		})}
}
