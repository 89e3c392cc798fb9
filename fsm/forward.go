package fsm

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// onNodes stands for the address of a forward that has none.
const onNodes = "nodes"

// Forwards is the table of api.Forward.
var Forwards = table[api.Forward](api.KindForward,
	indexed("vm_id", func(f *api.Forward) []string { return []string{f.VMID} }),
	indexed("address", func(f *api.Forward) []string { return []string{cmp.Or(f.Address, onNodes)} }))

func forwardService() service {
	return service{tables: []anyTable{Forwards}, rules: map[string]any{api.KindForward: rule[api.Forward](bindForward)}}
}

// ForwardedVM returns the VM of a forward; nil while it is deleted.
func ForwardedVM(r Reader, f *api.Forward) *api.VM {
	vm := first(VMs.By(r, "id_of", f.VMID))
	if vm == nil || vm.Tenant != f.Tenant { // users may choose the ID of a new VM
		return nil
	}
	return vm
}

// ForwardTargets returns the addresses that a forward leads to, with the lengths of their subnets: for each IP version that it
// serves, the VM's first address on a NAT network.
func ForwardTargets(r Reader, f *api.Forward, vm *api.VM) (targets []netip.Prefix) {
	done := map[bool]bool{} // by Is4
	if f.Address != "" {
		done[!f.Floating().Is4()] = true
	}
	for i := range vm.NICs {
		network := Networks.Get(r, api.Key(vm.Tenant, vm.NICs[i].Network))
		if network == nil || network.Driver != api.NetworkNAT {
			continue
		}
		for _, text := range vm.NICs[i].Addresses {
			address, _ := netip.ParseAddr(text) // no subnet contains the zero value
			for _, subnet := range network.Prefixes() {
				if subnet.Contains(address) && !done[address.Is4()] {
					done[address.Is4()] = true
					targets = append(targets, netip.PrefixFrom(address, subnet.Bits()))
				}
			}
		}
	}
	return targets
}

// bindForward records the ID of the VM that a saved forward names, and allocates what it leaves to the cluster.
func bindForward(tx *Tx, before, after *api.Forward) *api.Error {
	if before != nil && tx.ClusterVersion() >= Version7 {
		releaseForward(tx, before)
	}
	switch {
	case after == nil:
		return nil
	case after.VM == "" && before != nil && before.VM == "" && !after.Allocates():
		after.VMID = before.VMID
		return nil
	case after.VM == "":
		return api.Invalid("vm", "is required").Allow("the name of an existing VM on a NAT network")
	}
	vm := VMs.Get(tx, api.Key(after.Tenant, after.VM))
	if vm == nil {
		return missing("vm", api.KindVM, after.VM)
	}
	after.VMID = vm.ID
	if after.Allocates() && len(ForwardTargets(tx, &api.Forward{}, vm)) > 0 {
		if err := allocateForward(tx, before, after, vm); err != nil {
			return err
		}
	}
	if len(ForwardTargets(tx, after, vm)) > 0 {
		return nil
	}
	version := "IP"
	if address := after.Floating(); address.Is4() {
		version = "IPv4"
	} else if address.Is6() {
		version = "IPv6"
	}
	return api.Invalid("vm", "%s has no %s address on a NAT network", vm.Name, version).
		Do("connect it to a network with driver nat and an %s subnet", version)
}

// followForwards updates the VM's name in its forwards. Those of a deleted VM keep their address and ports, and name no VM: a new
// VM with that name gets them only when somebody saves them again.
func followForwards(tx *Tx, vmID string) {
	for _, f := range slices.Collect(Forwards.By(tx, "vm_id", vmID)) {
		named := *f
		named.VM = ""
		if vm := ForwardedVM(tx, f); vm != nil {
			named.VM = vm.Name
		}
		if named.VM != f.VM {
			Forwards.put(tx, named)
		}
	}
}

// checkForwarding runs after a whole entry, so that one apply can swap two addresses, or move a range with its forwards.
func checkForwarding(tx *Tx) *api.Error {
	for _, c := range tx.changes {
		var err *api.Error
		switch after := c.after.(type) {
		case *row[api.Forward]:
			err = checkForward(tx, &after.value)
		case *row[api.Config]:
			before, _ := sides[api.Config](c)
			err = checkForwardSettings(tx, before, &after.value)
		case *row[api.Tenant]:
			before, _ := sides[api.Tenant](c)
			err = checkTenantRanges(tx, before, &after.value)
		case *row[api.HostNetwork]:
			err = checkNotFloating(tx, &after.value)
		}
		if err != nil {
			return err.OnMissing(c.kind, c.key)
		}
	}
	return nil
}

func checkForward(tx *Tx, f *api.Forward) *api.Error {
	config := settings(tx)
	if err := checkForwardRanges(tx, &config, f); err != nil {
		return err
	}
	if err := checkForwardLimits(tx, f.Tenant); err != nil {
		return err
	}
	if f.Address == "" {
		return checkNodePorts(tx, f)
	}
	if f.Address == config.APIAddress {
		return usedBy("address", f.Address, "the cluster as its api_address")
	}
	if user, key := addressUser(tx, f.Floating(), f); user != "" {
		return usedBy("address", f.Address, user).Naming(api.KindForward, key)
	}
	for other := range Forwards.By(tx, "vm_id", f.VMID) {
		if other != f && other.Tenant == f.Tenant && len(f.Ports)+len(other.Ports) == 0 && other.Floating().Is4() == f.Floating().Is4() {
			return api.Errorf(api.CodeConflict, "forward %s already maps all traffic of the VM", other.Name).At("ports").
				Do("list the ports of one of the two forwards").Naming(api.KindForward, keyOf(&other.Meta))
		}
	}
	return nil
}

func usedBy(field, value, user string) *api.Error {
	return api.Errorf(api.CodeConflict, "%s is used by %s", value, user).At(field).Do("choose another one")
}

func checkForwardRanges(tx *Tx, config *api.Config, f *api.Forward) *api.Error {
	if f.Address != "" && !AllowsFloating(tx, f.Tenant, f.Floating()) {
		return api.Invalid("address", "%s is outside the cluster's floating_ranges", f.Address).
			Allow("%s", cmp.Or(strings.Join(FloatingRangesOf(tx, f.Tenant), ", "), "none yet")).
			Do("choose an allowed address, or ask an administrator to run: debvisor cluster set --floating-ranges RANGES")
	}
	for _, m := range f.Mappings() {
		if f.Address == "" && !config.AllowsNodePorts(m) {
			return api.Invalid("ports", "%s is outside the cluster's forward_ports", m).Allow("%s", cmp.Or(config.ForwardPorts, "none yet")).
				Do("choose an allowed port, or ask an administrator to run: debvisor cluster set --forward-ports PORTS")
		}
	}
	return nil
}

func checkForwardLimits(tx *Tx, tenant string) *api.Error {
	var forwards, ports int
	for f := range Forwards.Prefix(tx, tenant+"/") {
		forwards++
		if f.Address != "" {
			continue
		}
		for _, m := range f.Mappings() {
			ports += m.Last - m.First + 1
		}
	}
	if forwards > api.ForwardsMax {
		return api.Errorf(api.CodeLimit, "the tenant would have %d forwards", forwards).Allow("at most %d", api.ForwardsMax)
	}
	if ports > api.NodePortsMax {
		return api.Errorf(api.CodeLimit, "the tenant would have %d node ports", ports).At("ports").Allow("at most %d", api.NodePortsMax).
			Do("use a floating address")
	}
	return nil
}

// hostPorts has the ports that the nodes need themselves.
func hostPorts(tx *Tx) *api.Forward {
	hosts := &api.Forward{Ports: []string{"tcp/22", "tcp/53", "udp/53", "udp/67-68", "udp/546-547", "udp/4789"}} // SSH, DNS, DHCP, VXLAN
	for n := range Nodes.All(tx) {
		port := n.Address[strings.LastIndex(n.Address, ":")+1:]
		hosts.Ports = append(hosts.Ports, "tcp/"+port, "udp/"+port)
		if n.PeerLease.Port != 0 {
			hosts.Ports = append(hosts.Ports, "udp/"+strconv.Itoa(n.PeerLease.Port))
		}
	}
	return hosts
}

func checkNodePorts(tx *Tx, f *api.Forward) *api.Error {
	wanted := f.Mappings()
	for _, m := range hostPorts(tx).Mappings() {
		if slices.ContainsFunc(wanted, m.Overlaps) {
			return usedBy("ports", m.String(), "the hosts")
		}
	}
	for other := range Forwards.By(tx, "address", onNodes) {
		for _, m := range other.Mappings() {
			if other != f && slices.ContainsFunc(wanted, m.Overlaps) {
				return usedBy("ports", m.String(), forwardName(other, f)).Naming(api.KindForward, namedKey(f.Tenant, &other.Meta))
			}
		}
	}
	return nil
}

// forwardName hides the names of other tenants from the author of a forward. asking is nil for the cluster's settings.
func forwardName(f, asking *api.Forward) string {
	if asking != nil && asking.Tenant != f.Tenant {
		return "a forward of another tenant"
	}
	return "forward " + keyOf(&f.Meta)
}

// addressUser names the user of an address on the hosts' networks, other than asking; empty: the address is free.
func addressUser(tx *Tx, address netip.Addr, asking *api.Forward) (who, forwardKey string) {
	for other := range Forwards.By(tx, "address", address.String()) {
		if other != asking {
			return forwardName(other, asking), namedKey(cmp.Or(asking, other).Tenant, &other.Meta)
		}
	}
	for n := range Nodes.All(tx) {
		if own, err := netip.ParseAddrPort(n.Address); err == nil && own.Addr() == address {
			return "node " + n.Name, ""
		}
	}
	for n := range HostNetworks.All(tx) {
		if slices.Contains(addressesAndGateways(n), address) {
			return "the host network of node " + n.Name, ""
		}
	}
	for network := range Networks.All(tx) {
		if network.Local() && slices.ContainsFunc(network.Prefixes(), func(p netip.Prefix) bool { return p.Contains(address) }) {
			return "a NAT or isolated network", ""
		}
	}
	for vm := range VMs.By(tx, "address", address.String()) {
		for i := range vm.NICs {
			network := Networks.Get(tx, api.Key(vm.Tenant, vm.NICs[i].Network))
			if network != nil && !network.Local() && slices.Contains(vm.NICs[i].Addresses, address.String()) {
				return "a VM", ""
			}
		}
	}
	return "", ""
}

func addressesAndGateways(n *api.HostNetwork) (all []netip.Addr) {
	for i := range n.Interfaces {
		for _, prefix := range n.Interfaces[i].Prefixes() {
			all = append(all, prefix.Addr())
		}
		for _, route := range n.Interfaces[i].AllRoutes() {
			if via, err := netip.ParseAddr(route.Via); err == nil {
				all = append(all, via)
			}
		}
	}
	return all
}

// floatingUser names the user of an address that moves between nodes; empty: it is no such address.
func floatingUser(tx *Tx, address string) string {
	if config := Configs.Get(tx, api.ConfigName); config != nil && config.APIAddress == address {
		return "the cluster"
	}
	if Forwards.Len(tx) > 0 && first(Forwards.By(tx, "address", address)) != nil {
		return "a forward"
	}
	return ""
}

func checkNotFloating(tx *Tx, n *api.HostNetwork) *api.Error {
	for _, address := range addressesAndGateways(n) {
		if user := floatingUser(tx, address.String()); user != "" {
			return usedBy("interfaces", address.String(), user)
		}
	}
	return nil
}

func checkForwardSettings(tx *Tx, before, after *api.Config) *api.Error {
	for f := range Forwards.All(tx) {
		if checkForwardRanges(tx, after, f) == nil {
			continue
		}
		field := "floating_ranges"
		if f.Address == "" {
			field = "forward_ports"
		}
		return excludesForward(f, field)
	}
	if err := checkRangesUnowned(tx, after.FloatingRanges, ""); err != nil {
		return err
	}
	address, _ := netip.ParseAddr(after.APIAddress)
	if !address.IsValid() || before != nil && before.APIAddress == after.APIAddress {
		return nil
	}
	if user, key := addressUser(tx, address, nil); user != "" {
		return usedBy("api_address", after.APIAddress, user).Naming(api.KindForward, key)
	}
	return nil
}

func excludesForward(f *api.Forward, field string) *api.Error {
	return api.Errorf(api.CodeConflict, "would exclude %s", forwardName(f, nil)).At(field).Do("change or delete that forward first").
		Naming(api.KindForward, keyOf(&f.Meta))
}
