package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

const forwardSettings = `
vm name of the VM, which must be on a NAT network
address floating address from the cluster's floating_ranges (default: the nodes' addresses)
ports:port port to forward, e.g. tcp/443, udp/5000-5010, or tcp/2222:22 for the VM's port 22; may be repeated (default: all traffic)
from client networks that may connect, e.g. 198.51.100.0/24 (default: all)`

func forwards() *noun[api.Forward] {
	n := nounOf[api.Forward](api.KindForward, "forwards")
	n.columns = slices.Concat([]column[api.Forward]{nameColumn(n.head),
		{title: "VM", value: func(_ *app, f *api.Forward) string { return cmp.Or(f.VM, "(deleted)") }},
		{title: "ADDRESS", value: func(_ *app, f *api.Forward) string { return cmp.Or(f.Address, "every node") }},
		{title: "PORTS", value: func(_ *app, f *api.Forward) string { return cmp.Or(strings.Join(f.Ports, ","), "all") }},
		{title: "FROM", value: func(_ *app, f *api.Forward) string { return cmp.Or(strings.Join(f.From, ","), "any") }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, f *api.Forward) string { return dash(f.Description) }},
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
