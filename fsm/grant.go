package fsm

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Grant is a setting of a VM that only a user who may update nodes can give it, because it affects other tenants.
type Grant struct {
	Field   string // in JSON
	Does    string // what the setting does, with the field as its subject
	Allowed string // what other users may set
}

// WithoutGrants returns wanted with the current or default value in place of each grant that current lacks, and those grants.
// current is nil for a new VM. id is the ID from which the cluster derived the MAC addresses of wanted.
//
// Apply uses the result, so a change needs a new cluster version.
func WithoutGrants(r Reader, current, wanted *api.VM, id string) (vm api.VM, grants []Grant) {
	if current == nil {
		current = &api.VM{}
	}
	vm = *wanted
	if vm.CPUWeight > max(api.CPUWeightDefault, current.CPUWeight) {
		grants = append(grants, Grant{"cpu_weight", fmt.Sprintf("raises the CPU weight to %d", vm.CPUWeight),
			fmt.Sprintf("at most %d", max(api.CPUWeightDefault, current.CPUWeight))})
		vm.CPUWeight = current.CPUWeight
	}
	if r.ClusterVersion() >= Version7 && !allowsPlacement(r, vm.Tenant) {
		grants = append(grants, limitPlacement(&vm, current)...)
	}
	vm.NICs = slices.Clone(vm.NICs)
	for i, at := range api.MatchNICs(vm.NICs, current.NICs) {
		nic := &vm.NICs[i]
		network := Networks.Get(r, api.Key(vm.Tenant, nic.Network))
		if network == nil || network.Bridge == "" { // a network of the same apply is on no host bridge, or is refused
			continue
		}
		var now api.NIC
		if at >= 0 && current.NICs[at].Network == nic.Network {
			now = current.NICs[at]
		}
		for _, does := range limitNIC(network, nic, now, current.NICs, id) {
			grants = append(grants, Grant{fmt.Sprintf("nics[%d]", i), does, "the network's own settings and an automatically assigned MAC"})
		}
	}
	return vm, grants
}

// limitPlacement replaces the settings with which a VM could block the drain of its node, or be recovered before the VMs of
// others. All but the pin and the priority stay open in the default tenant, which is the provider's own.
func limitPlacement(vm, current *api.VM) (grants []Grant) {
	const allowed = "the present value or none, unless the tenant has allow_placement"
	if most := max(0, current.Priority); vm.Priority > most {
		grants = append(grants, Grant{"priority", fmt.Sprintf("raises the priority to %d", vm.Priority), fmt.Sprintf("at most %d", most)})
		vm.Priority = current.Priority
	}
	place, had := &vm.Placement, current.Placement
	if place.Node != "" && place.Node != had.Node {
		grants = append(grants, Grant{"placement.node", "pins the VM to a node", allowed})
		place.Node = had.Node
	}
	if vm.Tenant == api.DefaultTenant {
		return grants
	}
	if vm.DedicatedCPUs && !current.DedicatedCPUs {
		grants = append(grants, Grant{"dedicated_cpus", "takes whole cores of a node", allowed})
		vm.DedicatedCPUs = false
	}
	if vm.HugePages != "" && vm.HugePages != current.HugePages {
		grants = append(grants, Grant{"huge_pages", "takes the reserved pages of a node", allowed})
		vm.HugePages = current.HugePages
	}
	limit := func(field string, rule *map[string]string, held map[string]string) {
		if len(*rule) > 0 && !maps.Equal(*rule, held) {
			grants = append(grants, Grant{"placement." + field, "limits the nodes that the VM can move to", allowed})
			*rule = held
		}
	}
	limit("nodes", &place.Nodes, had.Nodes)
	limit("affinity", &place.Affinity, had.Affinity)
	limit("anti_affinity", &place.AntiAffinity, had.AntiAffinity)
	return grants
}

// limitNIC replaces the settings with which a guest could take the addresses of others on a host bridge, such as the router's.
// A setting stays if one of the held NICs has it on that network. now has the replacements.
func limitNIC(network *api.Network, nic *api.NIC, now api.NIC, held []api.NIC, id string) (removed []string) {
	has := func(setting func(api.NIC) bool) bool {
		return slices.ContainsFunc(held, func(n api.NIC) bool { return n.Network == nic.Network && setting(n) })
	}
	if nic.AntiSpoof == api.SwitchOff && !has(func(n api.NIC) bool { return n.AntiSpoof == api.SwitchOff }) {
		removed = append(removed, "disables anti-spoofing on a host network device")
		nic.AntiSpoof = now.AntiSpoof
	}
	if nic.MAC != "" && !DrewMAC(id, nic.MAC) && !has(func(n api.NIC) bool { return n.MAC == nic.MAC }) {
		removed = append(removed, "sets the MAC "+nic.MAC+" on a host network device")
		nic.MAC = now.MAC
	}
	nic.Addresses = slices.DeleteFunc(slices.Clone(nic.Addresses), func(text string) bool {
		ip, err := netip.ParseAddr(text)
		same := func(other string) bool { parsed, _ := netip.ParseAddr(other); return parsed == ip }
		if err != nil || !outsideRanges(network, ip) || has(func(n api.NIC) bool { return slices.ContainsFunc(n.Addresses, same) }) {
			return false
		}
		removed = append(removed, "uses "+ip.String()+", which is outside the network's address ranges")
		return true
	})
	return removed
}

// outsideRanges is false for an address in no subnet, which Apply refuses anyway.
func outsideRanges(network *api.Network, ip netip.Addr) bool {
	return slices.ContainsFunc(network.Prefixes(), func(p netip.Prefix) bool {
		return p.Contains(ip) && !slices.ContainsFunc(network.Spans(p), func(s api.Span) bool { return s.Contains(ip) })
	})
}

// rolledBackFor is RolledBack as a task asks for it.
func rolledBackFor(r Reader, t *api.Task, vm *api.VM, s *api.Snapshot) api.VM {
	after := RolledBack(r, vm, s)
	var args api.SnapshotRevertArgs
	if argsOf(t, &args) == nil && args.WithoutGrants {
		after, _ = WithoutGrants(r, vm, &after, vm.ID)
	}
	return after
}
