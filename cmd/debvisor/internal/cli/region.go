package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/peering"
)

func regions() *noun[api.Region] {
	head := func(r *api.Region) *api.Meta { return &r.Meta }
	list := func(title string, wide bool, of func(*api.Region) []string) column[api.Region] {
		return column[api.Region]{title: title, wide: wide, value: func(_ *app, r *api.Region) string { return dash(strings.Join(of(r), ",")) }}
	}
	return nounOf(api.KindRegion, "regions", append([]column[api.Region]{
		nameColumn(head),
		{title: "STATE", keep: true, value: func(_ *app, r *api.Region) string {
			if r.ClusterID == "" {
				return "local"
			}
			return r.State
		}},
		{title: "LOCATION", value: func(_ *app, r *api.Region) string { return dash(r.Location) }},
		list("ALLOW", false, func(r *api.Region) []string { return r.Allow }),
		list("TENANTS", false, func(r *api.Region) []string { return r.Tenants }),
		list("SYNC", true, func(r *api.Region) []string { return r.Sync }),
		list("ADDRESSES", true, func(r *api.Region) []string { return r.Addresses }),
		{title: "STORE", wide: true, value: func(_ *app, r *api.Region) string { return dash(r.Store) }},
		{title: "CAPACITY", wide: true, value: func(_ *app, r *api.Region) string { return capacityText(r.CapacityVMs) }},
		{title: "REASON", wide: true, value: func(_ *app, r *api.Region) string { return dash(r.Reason) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, r *api.Region) string { return dash(r.Description) }},
		{title: "CLUSTER", wide: true, value: func(_ *app, r *api.Region) string { return dash(r.ClusterID) }},
	}, metaColumns(head)...)...)
}

func capacityText(vms int) string {
	if vms == 0 {
		return "-"
	}
	return fmt.Sprintf("%d VMs", vms)
}

func regionCommand(a *app) *cobra.Command {
	cmd := regions().command(a, inviteRegionCommand(a), addRegionCommand(a), updateRegionCommand(a), removeRegionCommand(a),
		regionHealthCommand(a), regionStatsCommand(a))
	cmd.Short = "Connect this cluster to other regions"
	return cmd
}

func permissionFlags(f *pflag.FlagSet, allow, tenants *[]string) {
	f.StringSliceVar(allow, "allow", nil, "permissions of the peer in this region: view, operate, replicate, witness")
	f.StringSliceVar(tenants, "tenants", nil, "limit the peer to these tenants (default: all)")
}

func grantFlags(cmd *cobra.Command, g *peering.Grant) {
	permissionFlags(cmd.Flags(), &g.Allow, &g.Tenants)
	cmd.Flags().StringVar(&g.As, "as", "", "local name of the peer (default: its own name)")
}

func inviteRegionCommand(a *app) *cobra.Command {
	var ch change
	var g peering.Grant
	cmd := &cobra.Command{
		Use: "invite", Short: "Create a peering token for another cluster", Args: exactly(),
		Long: `Prints a token for "debvisor region add" in another cluster. The token works
once and expires after an hour. Keep it secret: the cluster that uses it gets
the permissions in --allow.`,
		Example: "  debvisor region invite --allow view,replicate,operate",
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			var made *peering.Invitation
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				made, err = c.InviteRegion(ctx, g, o...)
				return err
			})
			switch {
			case err != nil || planned:
				return err
			case a.structured():
				return a.emit(made)
			}
			a.printf("%s\n", clean(made.Token))
			a.notef("The token works once, until %s. In the other region, run:\n  debvisor region add --token TOKEN --allow %s",
				made.Expires.Local().Format(time.DateTime), clean(cmp.Or(strings.Join(g.Allow, ","), api.AllowView)))
			if !slices.Contains(g.Allow, api.AllowReplicate) || !slices.Contains(g.Allow, api.AllowOperate) {
				a.notef("For disaster recovery, use --allow view,replicate,operate in both regions.")
			}
			return nil
		}),
	}
	grantFlags(cmd, &g)
	ch.flags(cmd)
	return cmd
}

func addRegionCommand(a *app) *cobra.Command {
	var ch change
	var p peering.Pairing
	var file string
	cmd := &cobra.Command{
		Use: "add", Short: "Add a peer region with its peering token", Args: exactly(),
		Long: `Adds the cluster in which "debvisor region invite" created the token. Both
clusters then trust each other. If they have the same name, choose a local name
for the peer with --as.`,
		Example: "  debvisor region add --token-file token.txt --allow view --as west",
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) (err error) {
			if p.Token == "-" {
				file = "-"
			}
			if file != "" {
				if p.Token, err = a.readDocument("--token-file", file); err != nil {
					return err
				}
			}
			var added *peering.Paired
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				added, err = c.AddRegion(ctx, p, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(added, "region %s added; it calls this region %s, and allows it: %s", clean(added.Name), clean(added.KnownAs),
				clean(allowedText(added.Allowed)))
		}),
	}
	grantFlags(cmd, &p.Grant)
	cmd.Flags().StringVar(&p.Token, "token", "", `token from "debvisor region invite"; visible to other users of this host`)
	cmd.Flags().StringVar(&file, "token-file", "", "file with the token, or - for standard input")
	cmd.MarkFlagsOneRequired("token", "token-file")
	cmd.MarkFlagsMutuallyExclusive("token", "token-file")
	ch.flags(cmd)
	return cmd
}

func allowedText(allowed []string) string {
	if len(allowed) == 0 {
		return "nothing"
	}
	return strings.Join(allowed, ",")
}

func updateRegionCommand(a *app) *cobra.Command {
	var ch change
	var to api.Region
	cmd := &cobra.Command{
		Use: "update NAME", Aliases: []string{"set"}, Short: "Change the permissions or settings of a region",
		Long: "Changes the named settings. A list replaces the former one; \"\" clears it.\n" +
			"To give the peer all tenants, use --clear-filter tenants.",
		Example: "  debvisor region update west --allow view,replicate --sync image,network",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(regions()),
	}
	f := cmd.Flags()
	update := func(ctx context.Context, c *client.Client, r *api.Region) error {
		if !slices.Contains([]bool{setIfGiven(f, "allow", &r.Allow, to.Allow), setIfGiven(f, "tenants", &r.Tenants, to.Tenants),
			setIfGiven(f, "sync", &r.Sync, to.Sync), setIfGiven(f, "addresses", &r.Addresses, to.Addresses),
			setIfGiven(f, "store", &r.Store, to.Store), setIfGiven(f, "location", &r.Location, to.Location),
			setIfGiven(f, "description", &r.Description, to.Description), setIfGiven(f, "capacity", &r.CapacityVMs, to.CapacityVMs)}, true) {
			return usage(cmd, "name a setting to change, e.g. --allow or --location")
		}
		var stored *api.Region
		planned, err := ch.edit(a, func(o ...client.Option) (err error) {
			stored, err = c.UpdateRegion(ctx, r, o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		return a.result(stored, "region %s updated", clean(r.Name))
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		return editRegion(ctx, c, args[0], update)
	})
	permissionFlags(f, &to.Allow, &to.Tenants)
	f.StringSliceVar(&to.Sync, "sync", nil, "object kinds to copy from the peer: "+strings.Join(api.SyncedKinds(), ", "))
	f.StringSliceVar(&to.Addresses, "addresses", nil, "addresses of the peer's voters, as HOST:PORT")
	f.StringVar(&to.Store, "store", "", "backup store for the peer's recovery points (default: from-NAME)")
	f.StringVar(&to.Location, "location", "", "location of the region, e.g. a city")
	f.StringVar(&to.Description, "description", "", "description of the region")
	f.IntVar(&to.CapacityVMs, "capacity", 0, "planned capacity of the region, in VMs")
	ch.flags(cmd)
	return cmd
}

const regionEditsMax = 3

// editRegion reads a region for edit. The cluster records the peer's state in the same object, so an edit that has lost to such a
// change starts again.
func editRegion(ctx context.Context, c *client.Client, name string, edit func(context.Context, *client.Client, *api.Region) error) error {
	var refusal error
	var refusedAt uint64
	for range regionEditsMax {
		r, err := regions().get(ctx, c, "", name, client.ReadOptions{})
		if err != nil {
			return err
		}
		if refusal != nil && r.Modified == refusedAt {
			break
		}
		refusedAt = r.Modified
		refusal = edit(ctx, c, r)
		if api.CodeOf(refusal) != api.CodeConflict {
			break
		}
	}
	return refusal
}

func setIfGiven[T any](f *pflag.FlagSet, name string, field *T, value T) bool {
	if f.Changed(name) {
		*field = value
	}
	return f.Changed(name)
}

func removeRegionCommand(a *app) *cobra.Command {
	n := regions()
	n.remove = func(ctx context.Context, c *client.Client, _, name string, o ...client.Option) error {
		return c.RemoveRegion(ctx, name, o...)
	}
	cmd := n.deleteCommand(a, "")
	cmd.Use, cmd.Aliases, cmd.Short = "remove NAME...", []string{"rm", "delete"}, "Remove peers and close their connections"
	cmd.Long = `Stops trusting a peer and closes its connections. Objects copied from it and its
recovery points are kept. Remove this region in the peer as well.`
	cmd.Example = "  debvisor region remove west --plan\n  debvisor region remove west"
	return cmd
}

// regionReport is a command that asks the named regions, or all of them, and shows a row for each.
func regionReport[T any](a *app, cmd *cobra.Command, ask func(*client.Client, context.Context, string) (*T, error), titles []string,
	row func(*T) (cells, notes []string)) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ArbitraryArgs, a.completeArgs(regions())
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, names []string) error {
		answers, err := askRegions(ctx, a, c, names, regionReportWait, func(ctx context.Context, name string) (*T, error) {
			return ask(c, ctx, name)
		})
		if err != nil {
			return err
		}
		t, all, notes := table{titles: titles, keep: make([]bool, len(titles))}, []*T{}, ""
		for _, answer := range answers {
			cells, more := row(answer.value)
			t.rows, all = append(t.rows, cells), append(all, answer.value)
			for _, note := range more {
				notes += clean(answer.region+": "+note) + "\n"
			}
		}
		if a.structured() {
			return a.emit(all)
		}
		a.printf("%s%s", t.render(a.limit()), notes)
		return nil
	})
	return cmd
}

func regionHealthCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "health [NAME]...", Short: "Probe regions, and show their state and latency",
		Long: `Probes regions now. ALLOWS US lists this region's permissions in the peer.
Objects that could not be copied from a peer are listed below the table.`,
		Example: "  debvisor region health\n  debvisor region health west -o json"}
	return regionReport(a, cmd, (*client.Client).RegionHealth, []string{"NAME", "STATE", "SINCE", "LATENCY", "ALLOWS US", "SYNCED"},
		func(h *peering.RegionHealth) (cells, notes []string) {
			latency := "-"
			if h.LatencySeconds > 0 {
				latency = fmt.Sprintf("%.1f ms", 1000*h.LatencySeconds)
			}
			if h.Reason != "" {
				notes = append(notes, h.Reason)
			}
			for _, n := range h.NotCopied {
				notes = append(notes, strings.TrimSpace(n.Kind+" "+n.Key)+" not copied: "+n.Reason)
			}
			return []string{h.Name, h.State, age(a.now(), h.Since), latency, dash(strings.Join(h.Allowed, ",")), age(a.now(), h.SyncedAt)}, notes
		})
}

func regionStatsCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "stats [NAME]...", Short: "Show the capacity and the load of regions",
		Example: "  debvisor region stats\n  debvisor region stats west -o json"}
	titles := []string{"NAME", "NODES UP", "VMS RUNNING", "CAPACITY", "VCPUS/CPUS", "MEMORY ALLOCATED"}
	return regionReport(a, cmd, (*client.Client).RegionStats, titles, func(s *peering.RegionStats) (cells, notes []string) {
		return []string{s.Name, fmt.Sprintf("%d/%d", s.NodesUp, s.Nodes), fmt.Sprintf("%d/%d", s.VMsRunning, s.VMs), capacityText(s.CapacityVMs),
			fmt.Sprintf("%d/%d", s.CPUsAllocated, s.CPUs), api.FormatSize(s.MemoryAllocatedBytes) + "/" + api.FormatSize(s.MemoryBytes)}, nil
	})
}
