package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func nodes() *noun[api.Node] {
	n := nounOf[api.Node](api.KindNode, "nodes")
	n.columns = slices.Concat([]column[api.Node]{nameColumn(n.head),
		{title: "STATE", value: func(_ *app, v *api.Node) string { return nodeState(v) }},
		{title: "VOTER", keep: true, value: func(_ *app, v *api.Node) string { return yesNo(v.Voter) }},
		{title: "ADDRESS", value: func(_ *app, v *api.Node) string { return v.Address }},
		{title: "CPUS", keep: true, value: func(_ *app, v *api.Node) string { return strconv.Itoa(v.Capacity.CPUs) }},
		{title: "MEMORY", keep: true, value: func(_ *app, v *api.Node) string { return api.FormatSize(v.Capacity.MemoryBytes) }},
		{title: "HYPERVISOR", value: func(_ *app, v *api.Node) string { return hypervisorText(v) }},
		{title: "SOCKETS", wide: true, value: func(_ *app, v *api.Node) string { return countOrDash(v.Hardware.Sockets) }},
		{title: "CORES", wide: true, value: func(_ *app, v *api.Node) string { return countOrDash(v.Hardware.Cores) }},
		wideColumn("NUMA NODES", func(v *api.Node) string { return countOrDash(len(v.Resources.NUMANodes)) }),
		wideColumn("DOM0 MEMORY", reservedMemoryText),
		wideColumn("HUGE PAGES", hugePagesText),
		wideColumn("NESTED", func(v *api.Node) string { return dash(v.Resources.Nested) }),
		wideColumn("ADDRESS BITS", func(v *api.Node) string { return countOrDash(v.Resources.AddressBits) }),
		{title: "MAINTENANCE", wide: true, value: func(_ *app, v *api.Node) string { return dash(v.Maintenance) }},
		{title: "VERSION", wide: true, value: func(_ *app, v *api.Node) string { return dash(v.Version) }},
		{title: "ZONE", wide: true, value: func(_ *app, v *api.Node) string { return dash(v.Zone) }},
		{title: "FENCING", wide: true, value: func(_ *app, v *api.Node) string { return failoverText(v) }},
		{title: "BMC", wide: true, value: func(_ *app, v *api.Node) string { return boardText(&v.Board) }},
		{title: "HA TIMEOUT", wide: true, value: func(_ *app, v *api.Node) string { return timesText(v) }},
		{title: "EPOCH", wide: true, value: func(_ *app, v *api.Node) string { return strconv.FormatUint(v.Epoch, 10) }},
		{title: "BRIDGES", wide: true, value: func(_ *app, v *api.Node) string { return bridgesText(&v.Network) }},
		{title: "NETWORK", wide: true, value: func(_ *app, v *api.Node) string { return networkText(&v.Network) }},
		{title: "POOLS", wide: true, value: func(_ *app, v *api.Node) string { return poolText(v.Pools) }},
		wideColumn("ENCRYPTION", nodeEncryptionText),
		wideColumn("FALLBACK", func(v *api.Node) string { return dash(v.FallbackAddress) }),
		wideColumn("PEER LEASE", peerLeaseText),
	}, metaColumns(n.head))
	return n
}

func nodeState(v *api.Node) string {
	parts := []string{v.Lease}
	if v.Lease == api.NodeFenced && v.Lost {
		parts[0] = "unreachable" // nothing has confirmed that its host is off
	}
	if v.Unmanaged() {
		parts[0] = "unmanaged"
	}
	if v.Witness {
		parts = append(parts, "witness")
	}
	switch {
	case v.Maintenance != "":
		parts = append(parts, "maintenance")
	case v.Unschedulable:
		parts = append(parts, "cordoned")
	}
	if v.Hypervisor.Driver != "" && !v.Hypervisor.Healthy {
		parts = append(parts, "hypervisor down")
	}
	return strings.Join(parts, ",")
}

func peerLeaseText(v *api.Node) string {
	switch part := v.PeerLease; {
	case v.Unmanaged() && v.Absence.Failover != "":
		return "ending: its HA VMs are failing over"
	case v.Unmanaged():
		return "unmanaged: its VMs keep running"
	case part.Problem != "":
		return "none: " + strings.ReplaceAll(part.Problem, "_", " ")
	case part.Port != 0:
		return "UDP port " + strconv.Itoa(part.Port)
	}
	return "-"
}

// watchdogSoft follows the name of a watchdog that the kernel imitates.
const watchdogSoft = "(soft)"

// failoverText is the host's class, and what it means.
func failoverText(v *api.Node) string {
	switch {
	case v.Witness:
		return "-"
	case v.Epoch == 0 && v.Class() == api.HostClassD:
		return "unknown: the node has not registered yet"
	case v.Class() == api.HostClassD:
		return "none: " + cmp.Or(v.HostClassText, "no reason reported")
	}
	methods := map[string]string{api.HostClassA: "watchdog and storage", api.HostClassB: "watchdog", api.HostClassC: "storage"}[v.Class()]
	if strings.Contains(v.HostClassText, watchdogSoft) {
		methods = strings.Replace(methods, "watchdog", "software watchdog", 1)
	}
	return methods + " (class " + v.Class() + ")"
}

// timesText is after which silence the node is given up, and what is not calm about that.
func timesText(v *api.Node) string {
	f := v.Failover
	if f.Expiry == 0 {
		return "-"
	}
	text := fmt.Sprintf("%s (%s)", f.Expiry, profileText(f.Profile))
	if f.Warning != "" && v.Class() != api.HostClassD {
		text += "; " + f.Warning
	}
	return text
}

// profileText names a profile of times.
func profileText(profile string) string {
	if profile == "" {
		return "custom timing"
	}
	return "profile " + profile
}

func hypervisorText(v *api.Node) string {
	h := v.Hypervisor
	switch {
	case v.Witness:
		return "none"
	case h.Driver == "":
		return "-"
	case h.Simulated && h.Type() != api.HypervisorKVM:
		return "simulated " + h.Type()
	case h.Simulated:
		return "simulated"
	}
	return strings.TrimSpace(h.Driver + " " + h.Acceleration)
}

func poolText(pools []api.PoolStatus) string {
	var parts []string
	for _, p := range pools {
		if p.Reason != "" {
			parts = append(parts, p.Pool+": "+p.Reason)
			continue
		}
		parts = append(parts, fmt.Sprintf("%s: %s free", p.Pool, api.FormatSize(p.FreeBytes)))
	}
	return dash(strings.Join(parts, "; "))
}

func nodeCommand(a *app) *cobra.Command {
	n := nodes()
	showUnreachable(n)
	n.details = nodeDetails
	cmd := n.command(a, tokenCommand(a), removeNodeCommand(a), nodeDomainsCommand(a), nodeHardwareCommand(a),
		scheduleCommand(a, "cordon", nil, "Stop placing new VMs on a node", true),
		scheduleCommand(a, "uncordon", []string{"undrain"}, "Allow new VMs on a node again, and end its maintenance", false), drainCommand(a),
		renewNodeCommand(a), nodeInfoCommand(a), nodeLogCommand(a), nodePprofCommand(a), updateNodesCommand(a), nodeUpdatesCommand(a),
		labelNodeCommand(a), confirmOffCommand(a), failOverNodeCommand(a), powerNodeCommand(a), nodeStatsCommand(a), logLevelCommand(a),
		rebootNodeCommand(a), nodeDisksCommand(a), wipeDiskCommand(a))
	cmd.Short = "Manage nodes: join tokens, drain, updates, reboot, power"
	return cmd
}

func tokenCommand(a *app) *cobra.Command {
	var witness bool
	var ttl time.Duration
	var ch change
	cmd := &cobra.Command{
		Use: "token", Short: "Create a join token for a new node",
		Long:    "Creates a single-use join token. It is shown once.",
		Example: "  debvisor node token\n  debvisor node token --ttl 4h\n  debvisor join $(debvisor node token -o json | jq -r .token)@HOST:7443",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			var secret *api.ShownSecret
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				secret, err = c.CreateJoinTokenWithTTL(ctx, witness, ttl, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			if a.structured() {
				return a.emit(secret)
			}
			flag := ""
			if witness {
				flag = " --witness"
			}
			a.notef("on the new host, within %s:", api.TimeSpan(cmp.Or(ttl, api.JoinTokenLife)))
			a.printf("debvisor join%s %s@%s\n", flag, secret.Token, c.LastAddress())
			return nil
		}),
	}
	ch.flags(cmd)
	cmd.Flags().Func("ttl", "`duration` until the token expires, at most 24h (default 15m)", func(text string) (err error) {
		ttl, err = api.ParseTimeSpan(text)
		return err
	})
	cmd.Flags().BoolVar(&witness, "witness", false, "create the token for a witness node, which votes but runs no VMs")
	return cmd
}

func removeNodeCommand(a *app) *cobra.Command {
	var reason string
	var force, yes bool
	var ch change
	cmd := &cobra.Command{
		Use: "remove NAME", Aliases: []string{"delete"}, Short: "Permanently remove a node from the cluster",
		Long: `Permanently removes a node from the cluster. Its agent stops, and its identity
cannot be reused. To reuse the host, run "debvisor reset" on it and join again.`,
		Example: "  debvisor node remove node3 --reason 'returned to the vendor'",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			remove := func(o ...client.Option) error { return c.RemoveNode(ctx, args[0], reason, force, o...) }
			ch.warn(a, remove)
			if !yes && !ch.plan {
				if ok, err := a.consent("remove node " + clean(args[0]) + " permanently?"); err != nil || !ok {
					return err
				}
			}
			planned, err := ch.do(a, remove)
			if err != nil || planned {
				return err
			}
			return a.deleted(api.KindNode, "", args[0], "node %s removed", clean(args[0]))
		}),
	}
	ch.flags(cmd)
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the audit log and report to the node")
	cmd.Flags().BoolVar(&force, "force", false, "remove the node even if it has volumes; they are unavailable until it joins again")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func scheduleCommand(a *app, verb string, aliases []string, short string, unschedulable bool) *cobra.Command {
	var ch change
	var reason string
	cmd := &cobra.Command{
		Use: verb + " NAME", Aliases: aliases, Short: short, Example: "  debvisor node " + verb + " node2",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			return a.scheduleNode(ctx, c, &ch, args[0], unschedulable, reason, nil)
		}),
	}
	ch.flags(cmd)
	if unschedulable {
		cmd.Flags().StringVar(&reason, "maintenance", "", "put the node into maintenance with this reason")
	}
	return cmd
}

func (a *app) scheduleNode(ctx context.Context, c *client.Client, ch *change, name string, unschedulable bool, maintenance string, labels map[string]string) error {
	var node *api.Node
	planned, err := ch.do(a, func(o ...client.Option) (err error) {
		node, err = c.ScheduleNode(ctx, name, unschedulable, maintenance, labels, o...)
		return err
	})
	if err != nil || planned {
		return err
	}
	if len(node.Labels) == 0 {
		return a.result(node, "node %s is %s", node.Name, nodeState(node))
	}
	return a.result(node, "node %s is %s; labels %s", node.Name, nodeState(node), clean(labelText(node.Labels)))
}

func labelNodeCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "label NAME KEY=VALUE...", Short: "Set a node's labels; KEY= removes a label",
		Example: "  debvisor node label node1 disk=ssd\n  debvisor node label node1 disk=",
		Args:    atLeastOne("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: func(cmd *cobra.Command, args []string) error {
			pairs, err := parseLabels(cmd, args[1:])
			if err != nil {
				return err
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			node, _, err := client.Resource[api.Node](c, api.KindNode).Get(cmd.Context(), "", args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			labels := map[string]string{}
			for k, v := range node.Labels {
				labels[k] = v
			}
			for k, v := range pairs {
				if labels[k] = v; v == "" {
					delete(labels, k)
				}
			}
			return a.scheduleNode(cmd.Context(), c, &ch, args[0], node.Unschedulable, node.Maintenance, labels)
		},
	}
	ch.flags(cmd)
	return cmd
}

// offNamesMax is how many VMs the question names.
const offNamesMax = 20

// offQuestion asks whether a machine has no power, and says which VMs run twice if it has. A
// cluster that cannot tell them is no reason not to ask.
func offQuestion(ctx context.Context, c *client.Client, node string) string {
	question := "is node " + clean(node) + " really powered off?"
	fates, err := c.Simulate(ctx, "*", []string{node}, true)
	if err != nil {
		return fmt.Sprintf("cannot determine which VMs would restart on other nodes: %s\n%s", clean(err.Error()), question)
	}
	var names []string
	for _, f := range fates {
		if f.Survives {
			names = append(names, clean(f.VM))
		}
	}
	if len(names) == 0 {
		return "no VMs on this node would restart on other nodes\n" + question
	}
	more := ""
	if rest := len(names) - offNamesMax; rest > 0 {
		names, more = names[:offNamesMax], fmt.Sprintf(" and %d more", rest)
	}
	return fmt.Sprintf("these VMs would restart on other nodes, and would run twice if the node is still on: %s%s\n%s",
		strings.Join(names, ", "), more, question)
}

func confirmOffCommand(a *app) *cobra.Command {
	var reason string
	var yes bool
	var ch change
	cmd := &cobra.Command{
		Use: "confirm-off NAME", Short: "Confirm that a node is powered off, so its VMs fail over",
		Long: `Confirms that a node is powered off (manual fencing), so that its VMs restart on
other nodes. Check the host first: if it is still running, the same VM runs on
two hosts. A node that still renews its lease, or registers again, is treated as
running and keeps its VMs.`,
		Example: "  debvisor node confirm-off node2 --reason 'unplugged by hand'",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			node, _, err := client.Resource[api.Node](c, api.KindNode).Get(ctx, "", args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			if !yes && !ch.plan {
				ok, err := a.confirm(offQuestion(ctx, c, args[0]), false)
				if err != nil {
					return err
				}
				if !ok {
					return errNotConfirmed().Do("check that the host is powered off, and then repeat the command with --yes")
				}
			}
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				node, err = c.ConfirmOffNode(ctx, args[0], node.Epoch, reason, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(node, "node %s is confirmed off; its VMs restart on nodes that can reach their disks", clean(args[0]))
		}),
	}
	ch.flags(cmd)
	cmd.Flags().StringVar(&reason, "reason", "", "how you verified the power state, for the audit log")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation; you have checked that the host is off")
	return cmd
}
