package forward

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeForwards(r *service.Report) {
	for f := range fsm.Forwards.All(r.View) {
		c := r.Check(&f.Meta, api.EventForwardFailed)
		switch path := PathOf(r.Authority, r.View, f); {
		case path.Off:
			c.OK("%s", describe(f, path))
		case path.Down:
			c.Fail("%s", describe(f, path)).Because(api.KindVM, api.Key(f.Tenant, f.VM)).See("why vm/%s", f.VM)
		case f.VM == "":
			c.Fail("%s", describe(f, path)).Do("forward set %s --vm VM", f.Name)
			c.Manually("Restore the VM from the trash if it is still there, or choose another one.")
		case path.Node == "":
			c.Fail("%s", describe(f, path))
			c.Manually("Give vm %s a NIC on a NAT network, and make sure that the forward's owner may change the VM.", f.VM)
		default:
			judgePath(r, c, f, path)
		}
	}
}

func judgePath(r *service.Report, c *service.Condition, f *api.Forward, path Path) {
	nic := nicAt(fsm.ForwardedVM(r.View, f), path.Targets[0])
	switch port := blockedPort(r.View, f, nic); {
	case nic.Link == api.LinkDown:
		c.Fail("forward %s leads to a NIC of vm %s whose link is down", keyOf(f), f.VM).See("vm nic list %s", f.VM)
		c.Manually("Set the link of that NIC to up, unless the VM was disconnected on purpose.")
	case port != "":
		c.Fail("forward %s leads to %s of vm %s, which its firewalls block", keyOf(f), port, f.VM).See("vm nic list %s", f.VM)
		c.Manually("Add an ingress rule for %s to a firewall of that NIC, or remove the port from the forward.", port)
	default:
		judgeNodes(r, c, f, path.Node)
	}
}

func nicAt(vm *api.VM, target netip.Prefix) api.NIC {
	for _, nic := range vm.NICs {
		if slices.Contains(nic.Addresses, target.Addr().String()) {
			return nic
		}
	}
	return api.NIC{}
}

// judgeNodes reads the report of the VM's node, and for node ports those of all reachable nodes.
func judgeNodes(r *service.Report, c *service.Condition, f *api.Forward, owner string) {
	if _, answered := r.Hosts[owner]; !answered || r.Down(owner) {
		c.Unreported(owner)
		return
	}
	pending := ""
	for node := range fsm.Nodes.All(r.View) {
		host, answered := r.Hosts[node.Name]
		if !answered || r.Down(node.Name) || f.Address != "" && node.Name != owner {
			continue
		}
		if host.Forwarding.Index < f.Modified {
			pending = node.Name
		} else if problem := cmp.Or(host.Forwarding.Problems[keyOf(f)], host.Forwarding.Problem); problem != "" {
			c.Fail("forward %s does not work on %s: %s", keyOf(f), node.Name, problem).At(host.At)
			c.Manually("Repair forwarding on %s: it needs nftables, and no other program may use the address or port.", node.Name)
			return
		}
	}
	if pending != "" {
		c.Unknown("forward %s is not applied on %s yet", keyOf(f), pending)
		c.Waiting = true
		return
	}
	c.OK("forward %s is active on %s%s", keyOf(f), owner, simulated(r, owner)).At(r.Hosts[owner].At)
}

func simulated(r *service.Report, name string) string {
	if node := fsm.Nodes.Get(r.View, name); node != nil && node.Hypervisor.Simulated {
		return " (simulated)"
	}
	return ""
}

func judgeAPIAddress(r *service.Report) {
	address := fsm.Settings(r.View).APIAddress
	if address == "" {
		return
	}
	c := r.Check(r.Cluster(), api.EventAPIAddressFailed).See("cluster show")
	if r.Status.Leader == "" {
		c.Fail("the cluster address %s is down, because there is no leader", address).See("doctor")
		c.Manually("Start a majority of the voters.")
		c.Superseded = true // by quorum_lost
		return
	}
	for _, m := range r.Status.Members {
		host := r.Hosts[m.Name]
		if report := host.APIAddress; (m.Voter || m.Leader) && !r.Down(m.Name) && report.Address == address && report.Problem != "" {
			c.Fail("%s cannot hold the cluster address: %s", m.Name, report.Problem).At(host.At)
			c.Manually("Give %s an interface that is up, in the subnet of the cluster address. If the cluster has moved to another "+
				"subnet, [[run: %s|change the cluster address.]]", m.Name, cmdline.New("cluster set --api-address ADDRESS"))
			return
		}
	}
	leader := r.Hosts[r.Status.Leader]
	if leader.APIAddress.Address != address || !leader.APIAddress.Held {
		c.Unknown("the leader %s does not report the cluster address %s yet", r.Status.Leader, address)
		c.Waiting = true
		return
	}
	c.OK("%s holds the cluster address %s%s", r.Status.Leader, address, simulated(r, r.Status.Leader)).At(leader.At)
}
