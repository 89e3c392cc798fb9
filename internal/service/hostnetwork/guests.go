package hostnetwork

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

const untaggedVLAN = 1 // on a VLAN-aware bridge

// declaredBridge returns the bridge with that name, or nil. host may be nil.
func declaredBridge(host *api.HostNetwork, name string) *api.HostInterface {
	if host == nil {
		return nil
	}
	if i := api.FindInterface(host.Interfaces, name); i != nil && i.Type == api.InterfaceBridge {
		return i
	}
	return nil
}

// neededVLANs lists the tags that a bridge must pass for a network, or for a NIC on it, with that list.
func neededVLANs(n *api.Network, list []string) []string {
	if n.VLAN == untaggedVLAN { // the node adds any other VLAN of the vlan driver to the uplinks
		return api.VLANRanges([]int{n.VLAN})
	}
	return list
}

// blockedVLANs returns the VLANs of a list whose tags a bridge does not pass. bridge may be nil.
func blockedVLANs(bridge *api.HostInterface, list []string) []string {
	if bridge == nil || !bridge.VLANAware {
		return nil
	}
	carried := []string{"2-4094"}
	if len(bridge.VLANs) > 0 && len(bridge.Ports) > 0 {
		carried, _ = api.SplitVLANs(bridge.VLANs, carried)
	}
	_, blocked := api.SplitVLANs(list, carried)
	return blocked
}

// blockedText completes a sentence whose subject is the bridge.
func blockedText(blocked []string) string {
	var parts []string
	untagged, missing := api.SplitVLANs(blocked, api.VLANRanges([]int{untaggedVLAN}))
	if len(missing) > 0 {
		parts = append(parts, "does not carry VLAN "+service.FirstOf(missing)+" beyond the node")
	}
	if len(untagged) > 0 {
		parts = append(parts, "has VLAN 1 untagged, so no frames arrive with that tag")
	}
	return strings.Join(parts, ", and ")
}

// bridgeChange is a bridge of a node before and after a plan. Each is nil if it is not declared.
type bridgeChange struct{ before, after *api.HostInterface }

// cut says why the bridge stops carrying any traffic, if it does.
func (b bridgeChange) cut() string {
	switch {
	case b.before == nil:
		return ""
	case b.after == nil:
		return "is removed"
	case len(b.before.Ports) > 0 && len(b.after.Ports) == 0:
		return "loses its last port"
	}
	return ""
}

// drops returns the VLANs of a list that only the change blocks.
func (b bridgeChange) drops(list []string) []string {
	_, dropped := api.SplitVLANs(blockedVLANs(b.after, list), blockedVLANs(b.before, list))
	return dropped
}

func (b bridgeChange) affects(n *api.Network, list []string) bool {
	return b.cut() != "" || len(b.drops(neededVLANs(n, list))) > 0
}

// warnOfLostTraffic names the networks and VMs that a change of a node's bridges cuts off.
func warnOfLostTraffic(caller service.Caller, plan *service.Plan, node string, warn func(string, ...any)) {
	byBridge := map[string][]*api.Network{}
	for n := range fsm.Networks.All(plan.After) {
		if !n.Local() {
			byBridge[n.Bridge] = append(byBridge[n.Bridge], n)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byBridge)) {
		change := bridgeChange{
			before: declaredBridge(fsm.HostNetworks.Get(plan.Before, node), name),
			after:  declaredBridge(fsm.HostNetworks.Get(plan.After, node), name),
		}
		var networks, vms, needed []string
		for _, n := range byBridge[name] {
			if change.affects(n, n.VLANs) {
				networks = append(networks, api.Key(n.Tenant, n.Name))
				vms = append(vms, change.affectedVMs(plan.After, n, node)...)
				needed = append(needed, neededVLANs(n, n.VLANs)...)
			}
		}
		if len(networks) == 0 {
			continue
		}
		guests := ", but no VM on this node"
		if len(vms) > 0 {
			guests = " and vm " + visibleNames(caller, api.KindVM, vms)
		}
		problem := cmp.Or(change.cut(), blockedText(change.drops(needed)))
		warn("bridge %s %s; this affects network %s%s", name, problem, visibleNames(caller, api.KindNetwork, networks), guests)
	}
}

// affectedVMs returns the keys of a network's affected VMs that are on the node, or are pinned to it.
func (b bridgeChange) affectedVMs(view *fsm.View, n *api.Network, node string) (keys []string) {
	affected := func(nic api.NIC) bool { return nic.Network == n.Name && b.affects(n, nic.VLANs) }
	for vm := range fsm.VMs.By(view, "network", api.Key(n.Tenant, n.Name)) {
		i := fsm.Instances.Get(view, vm.ID)
		here := vm.Placement.Node == node || i != nil && i.Owner == node
		if here && slices.ContainsFunc(vm.NICs, affected) {
			keys = append(keys, api.Key(vm.Tenant, vm.Name))
		}
	}
	return keys
}

// visibleNames names the objects that the caller may read, and counts the others.
func visibleNames(caller service.Caller, kind string, keys []string) string {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	var names []string
	for _, key := range keys {
		if caller.Sees(kind, key) {
			names = append(names, shortName(key))
		}
	}
	text := service.FirstOf(names)
	if hidden := len(keys) - len(names); hidden > 0 {
		text += fmt.Sprintf(" (%d not shown)", hidden)
	}
	return strings.TrimSpace(text)
}

func shortName(key string) string { return strings.TrimPrefix(key, api.DefaultTenant+"/") }

// vlanUse is the VLANs that a network, or the NICs of a VM on it, need from the network's bridge.
type vlanUse struct {
	network *api.Network
	vlans   []string
	node    string // empty: any
}

// vlanUses returns the uses of a network or a VM, by the network's name.
func vlanUses(view *fsm.View, kind, key string) map[string]vlanUse {
	uses := map[string]vlanUse{}
	switch kind {
	case api.KindNetwork:
		if n := fsm.Networks.Get(view, key); n != nil {
			uses[n.Name] = vlanUse{network: n, vlans: neededVLANs(n, n.VLANs)}
		}
	case api.KindVM:
		vm := cmp.Or(fsm.VMs.Get(view, key), &api.VM{})
		for _, nic := range vm.NICs {
			if n := fsm.Networks.Get(view, api.Key(vm.Tenant, nic.Network)); n != nil {
				vlans := slices.Concat(uses[n.Name].vlans, neededVLANs(n, nic.VLANs))
				uses[n.Name] = vlanUse{network: n, vlans: vlans, node: vm.Placement.Node}
			}
		}
	}
	return uses
}

// warnOfBlockedVLANs warns of the VLANs that a change adds to a network or a VM, and that a declared bridge does not pass.
func warnOfBlockedVLANs(caller service.Caller, plan *service.Plan, kind, key string) {
	before := vlanUses(plan.Before, kind, key)
	after := vlanUses(plan.After, kind, key)
	for _, name := range slices.Sorted(maps.Keys(after)) {
		use := after[name]
		if old, ok := before[name]; ok && old.network.Bridge == use.network.Bridge && old.node == use.node {
			_, use.vlans = api.SplitVLANs(use.vlans, old.vlans)
		}
		for _, problem := range use.problems(caller, plan.After) {
			plan.Add(plannote.Warning("vlan_blocked", "%s %s: %s", kind, shortName(key), problem).On(kind, key))
		}
	}
}

// problems returns one sentence for each group of nodes that block the same VLANs.
func (u vlanUse) problems(caller service.Caller, view *fsm.View) (texts []string) {
	if len(u.vlans) == 0 {
		return nil
	}
	nodes := map[string][]string{}
	for host := range fsm.HostNetworks.All(view) {
		blocked := blockedVLANs(declaredBridge(host, u.network.Bridge), u.vlans)
		if len(blocked) > 0 && (u.node == "" || u.node == host.Name) {
			problem := blockedText(blocked)
			nodes[problem] = append(nodes[problem], host.Name)
		}
	}
	hidden := func(node string) bool { return !caller.Sees(api.KindHostNetwork, node) }
	for _, problem := range slices.Sorted(maps.Keys(nodes)) {
		names := nodes[problem]
		if slices.ContainsFunc(names, hidden) {
			texts = append(texts, fmt.Sprintf("the bridge of network %s on some nodes %s", u.network.Name, problem))
			continue
		}
		texts = append(texts, fmt.Sprintf("bridge %s on %s %s; see: debvisor host-network show %s --hcl",
			u.network.Bridge, service.FirstOf(names), problem, names[0]))
	}
	return texts
}
