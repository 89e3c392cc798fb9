package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const forwardSettings = `
vm name of the VM, which must be on a NAT network
address floating address from floating_ranges, or auto for a free one (default: the nodes' addresses)
ports:port port to forward, e.g. tcp/443, udp/5000-5010, tcp/2222:22 for the VM's port 22, or tcp/auto:22; may be repeated (default: all)
from client networks that may connect, e.g. 198.51.100.0/24 (default: all)`

// forwardRow is a forward with its conditions, worst first.
type forwardRow struct {
	api.Forward
	Conditions []api.Condition `json:"conditions,omitzero"`
}

func listForwards(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[forwardRow], error) {
	all, err := client.Resource[api.Forward](c, api.KindForward).All(ctx, o)
	if err != nil {
		return nil, err
	}
	conditions, err := tenantConditions(ctx, c, api.KindForward, tenantOf(o), "", o.ReadOptions)
	list := &client.List[forwardRow]{Index: all.Index}
	for _, f := range all.Items {
		list.Items = append(list.Items, forwardRow{f, conditions[api.Key(f.Tenant, f.Name)]})
	}
	return list, err
}

func getForward(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*forwardRow, error) {
	f, _, err := client.Resource[api.Forward](c, api.KindForward).Get(ctx, tenant, name, o)
	if err != nil {
		return nil, err
	}
	conditions, err := tenantConditions(ctx, c, api.KindForward, f.Tenant, name, o)
	return &forwardRow{*f, conditions[api.Key(f.Tenant, name)]}, err
}

func forwards() *noun[forwardRow] {
	plain := nounOf[api.Forward](api.KindForward, "forwards")
	n := &noun[forwardRow]{kind: plain.kind, word: plain.word, many: plain.many, remove: plain.remove, list: listForwards, get: getForward,
		head: func(f *forwardRow) *api.Meta { return &f.Meta }}
	n.details = func(_ context.Context, _ *app, _ *client.Client, f *forwardRow, _ client.ReadOptions) string {
		return problemLines(f.Conditions)
	}
	n.columns = slices.Concat([]column[forwardRow]{nameColumn(n.head),
		{title: "VM", value: func(_ *app, f *forwardRow) string { return cmp.Or(f.VM, "(deleted)") }},
		{title: "ADDRESS", value: func(_ *app, f *forwardRow) string { return cmp.Or(f.Address, "every node") }},
		{title: "PORTS", value: func(_ *app, f *forwardRow) string { return cmp.Or(strings.Join(f.Ports, ","), "all") }},
		{title: "FROM", value: func(_ *app, f *forwardRow) string { return cmp.Or(strings.Join(f.From, ","), "any") }},
		{title: "HEALTH", keep: true, value: func(_ *app, f *forwardRow) string { return dash(worstState(f.Conditions)) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, f *forwardRow) string { return dash(f.Description) }},
	}, metaColumns(n.head))
	return n
}

func forwardCommand(a *app) *cobra.Command {
	n := forwards()
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Short = "Manage port forwards and floating addresses"
	cmd.Long = `Manages forwards. A forward makes a VM on a NAT network reachable from outside,
at a floating address or at a port of every node. It follows the VM to any node.
An administrator first allows addresses and ports with "debvisor cluster set
--floating-ranges" or "--forward-ports".`
	return cmd
}

// allocatedText names the address or the ports that the cluster has chosen for a saved object; empty: it has chosen none.
func allocatedText(kind api.Kind, asked api.Object, stored *anyObject) string {
	if f, ok := asked.(*api.Forward); !ok || !f.Allocates() {
		return ""
	}
	typed, err := stored.typed(kind)
	if err != nil {
		return ""
	}
	f := typed.(*api.Forward)
	return ", at " + cmp.Or(f.Address, strings.Join(f.Ports, ", "))
}
