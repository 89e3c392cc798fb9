package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

type ratePrice struct {
	name, help string
	value      *string
}

func ratePrices(r *api.PriceRate) []ratePrice {
	return []ratePrice{{"cpu_hour", "a vCPU for an hour", &r.CPUHour}, {"memory_gib_hour", "a GiB of memory for an hour", &r.MemoryGiBHour},
		{"disk_gib_month", "a GiB of disk for 720 hours", &r.DiskGiBMonth}, {"vm_hour", "a VM for an hour", &r.VMHour},
		{"snapshot_month", "a snapshot for 720 hours", &r.SnapshotMonth}, {"egress_gib", "a GiB of traffic sent", &r.EgressGiB},
		{"backup_gib_month", "a GiB of backup data for 720 hours", &r.BackupGiBMonth},
		{"image_gib_month", "a GiB of images for 720 hours", &r.ImageGiBMonth},
		{"address_month", "a floating address for 720 hours", &r.AddressMonth}}
}

func rateText(r *api.PriceRate) string {
	if r == nil {
		return ""
	}
	var parts []string
	for _, p := range ratePrices(r) {
		if *p.value != "" {
			parts = append(parts, p.name+"="+*p.value)
		}
	}
	for _, pool := range slices.Sorted(maps.Keys(r.Pools)) {
		parts = append(parts, "pools."+pool+"="+r.Pools[pool])
	}
	if r.StoppedPercent != nil {
		parts = append(parts, fmt.Sprint("stopped_percent=", *r.StoppedPercent))
	}
	return strings.Join(parts, " ")
}

func priceBookCommand(a *app) *cobra.Command {
	n := subNoun[api.PriceBook](api.KindPriceBook, "cost price-book", "price books",
		keptColumn("CURRENCY", func(b *api.PriceBook) string { return b.Currency }),
		textColumn("RATES", func(b *api.PriceBook) string { return fmt.Sprint(len(b.Rates)) }),
		keptColumn("PRICES TODAY", func(b *api.PriceBook) string { return rateText(b.On(time.Now().UTC().Format(time.DateOnly))) }))
	b, stopped := &api.PriceBook{Rates: make([]api.PriceRate, 1)}, 0
	cmd := subCommand(a, n, b, "standard --currency EUR --cpu-hour 0.012", func(cmd *cobra.Command) {
		cmd.Flags().StringVar(&b.Currency, "currency", "", "currency of all prices, e.g. EUR")
		for _, p := range ratePrices(&b.Rates[0]) {
			cmd.Flags().StringVar(p.value, strings.ReplaceAll(p.name, "_", "-"), "", "price of "+p.help)
		}
		cmd.Flags().IntVar(&stopped, "stopped-percent", api.PercentMax, "share of CPU and memory prices while stopped")
	}, func(cmd *cobra.Command) error {
		b.Currency, b.Rates[0].StoppedPercent = strings.ToUpper(b.Currency), given(cmd, "stopped-percent", stopped)
		return nil
	})
	cmd.AddCommand(assignPriceBookCommand(a, n))
	return cmd
}

func assignPriceBookCommand(a *app, n *noun[api.PriceBook]) *cobra.Command {
	var ch change
	cmd := &cobra.Command{Use: "assign NAME", Short: "Charge a tenant by a price book from now on", Args: exactly("NAME"),
		Example: "  debvisor cost price-book assign standard --tenant shop", ValidArgsFunction: a.completeArgs(n)}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		all := client.Resource[api.Tenant](c, api.KindTenant)
		t, _, err := all.Get(ctx, "", a.tenantName(), client.ReadOptions{})
		if err != nil {
			return err
		}
		t.Price, t.PriceBook = nil, args[0]
		planned, err := ch.edit(a, func(o ...client.Option) error {
			_, err := all.Put(ctx, t, o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		return a.result(t, "tenant %s is charged by price book %s", t.Name, t.PriceBook)
	})
	ch.flags(cmd)
	return cmd
}

func nodeCostCommand(a *app) *cobra.Command {
	n := subNoun[api.NodeCost](api.KindNodeCost, "cost node-cost", "node costs",
		keptColumn("NODES", func(c *api.NodeCost) string { return labelText(c.Nodes) }),
		keptColumn("MONTH", func(c *api.NodeCost) string { return c.Month }),
		keptColumn("WATTS", func(c *api.NodeCost) string { return strings.Trim(fmt.Sprint(c.Watts), "[]") }))
	c := &api.NodeCost{}
	return subCommand(a, n, c, "rack4 --nodes rack=4 --month 310 --watts 90,420", func(cmd *cobra.Command) {
		cmd.Flags().StringVar(&c.Month, "month", "", "cost of each node for 720 hours")
		cmd.Flags().StringToStringVar(&c.Nodes, "nodes", nil, "only nodes with these labels, as KEY=VALUE")
		cmd.Flags().IntSliceVar(&c.Watts, "watts", nil, "idle and full-load watts of a node without a sensor")
	}, func(*cobra.Command) error { return nil })
}
