package fsm

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// dnsMachine has the rows that the automatic records of one VM come from. vm and instance may be nil.
type dnsMachine struct {
	vm       *api.VM
	instance *api.Instance
	forwards []*api.Forward
}

// dnsAddress is an automatic A or AAAA record. Its host is the name of its object.
type dnsAddress struct {
	kind, host string
	address    netip.Addr
	network    string
	reported   bool // by the guest
}

func dnsMachineOf(r Reader, vmID string) dnsMachine {
	return dnsMachine{first(VMs.By(r, "id_of", vmID)), Instances.Get(r, vmID), slices.Collect(Forwards.By(r, "vm_id", vmID))}
}

// addresses lists what a forward zone publishes for the machine, unless something else has the name.
func (m dnsMachine) addresses(z *api.DNSZone) []dnsAddress {
	if m.vm == nil || m.vm.Tenant != z.Tenant || m.vm.Temporary() {
		return nil
	}
	var all []dnsAddress
	add := func(a dnsAddress, text string) {
		text, _, _ = strings.Cut(text, "/")
		a.address, _ = netip.ParseAddr(text)
		known := slices.ContainsFunc(all, func(other dnsAddress) bool { return other.address == a.address && other.kind == a.kind })
		if a.address.IsValid() && !known && len(api.DNSName(a.host, z.Domain)) <= api.DNSNameBytesMax && (!a.reported || trusts(z, a.address)) {
			all = append(all, a)
		}
	}
	network := ""
	for i := range m.vm.NICs {
		if nic := &m.vm.NICs[i]; slices.Contains(z.Networks, nic.Network) {
			network = nic.Network
			for _, text := range nic.Addresses {
				add(dnsAddress{kind: api.KindVM, host: m.vm.Name, network: network}, text)
			}
		}
	}
	if network != "" && m.instance != nil {
		for _, text := range m.instance.Addresses {
			add(dnsAddress{kind: api.KindVM, host: m.vm.Name, network: network, reported: true}, text)
		}
	}
	for _, f := range m.forwards {
		if f.Tenant == z.Tenant && (network != "" || z.Forwards) {
			add(dnsAddress{kind: api.KindForward, host: f.Name, network: network}, f.Address)
		}
	}
	slices.SortStableFunc(all, func(a, b dnsAddress) int { return a.address.Compare(b.address) })
	return all
}

func trusts(z *api.DNSZone, reported netip.Addr) bool {
	return reported.IsGlobalUnicast() && !reported.Is4In6() && slices.ContainsFunc(z.GuestCIDRs, func(text string) bool {
		network, err := netip.ParsePrefix(text)
		return err == nil && network.Contains(reported)
	})
}

// dnsAddresses lists the addresses of all machines in a forward zone.
func dnsAddresses(r Reader, z *api.DNSZone) (all []dnsAddress) {
	if z.Reverse() || len(z.Networks) == 0 && !z.Forwards {
		return nil
	}
	for vm := range VMs.Prefix(r, z.Tenant+"/") {
		if z.Forwards || slices.ContainsFunc(vm.NICs, func(n api.NIC) bool { return slices.Contains(z.Networks, n.Network) }) {
			all = append(all, dnsMachineOf(r, vm.ID).addresses(z)...)
		}
	}
	return all
}

// addressSets has the automatic A and AAAA records. Stored addresses take a name from a forward, and a forward from a VM, for both
// IP versions: otherwise clients would reach different servers.
func addressSets(r Reader, z *api.DNSZone) (sets []api.DNSSet) {
	byHost := map[string][]dnsAddress{}
	for _, a := range dnsAddresses(r, z) {
		byHost[a.host] = append(byHost[a.host], a)
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		if DNSRecordAt(r, z, host, "A", "AAAA", "CNAME", "NS") != nil {
			continue
		}
		addresses := byHost[host]
		if i := slices.IndexFunc(addresses, func(a dnsAddress) bool { return a.kind == api.KindForward }); i >= 0 {
			addresses = addresses[i : i+1]
		}
		for _, recordType := range []string{"A", "AAAA"} {
			set := api.DNSSet{Host: host, Type: recordType, TTL: dnsSeconds(z.DefaultTTL()), Kind: addresses[0].kind, Name: host}
			for _, a := range addresses {
				if a.address.Is4() == (recordType == "A") {
					set.Values = append(set.Values, a.address.String())
				}
			}
			if len(set.Values) > 0 {
				sets = append(sets, set)
			}
		}
	}
	return sets
}

// pointerSets has the automatic PTR records of a reverse zone. An address gets its name in the first zone of the tenant that
// publishes it. A guest cannot claim an address that the cluster has assigned.
func pointerSets(r Reader, z *api.DNSZone) (sets []api.DNSSet) {
	byHost := map[string]api.DNSSet{}
	reported := map[string]bool{}
	for forward := range DNSZones.By(r, "publishes", z.Tenant) {
		for _, a := range dnsAddresses(r, forward) {
			host, within := api.DNSHost(api.DNSReverseName(a.address), z.Domain)
			if !within || len(z.Networks) > 0 && !slices.Contains(z.Networks, a.network) {
				continue
			}
			if onlyReported, taken := reported[host]; taken && (a.reported || !onlyReported) {
				continue
			}
			reported[host] = a.reported
			byHost[host] = api.DNSSet{Host: host, Type: "PTR", TTL: dnsSeconds(z.DefaultTTL()),
				Values: []string{api.DNSName(a.host, forward.Domain) + "."}, Kind: a.kind, Name: a.host}
		}
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		if DNSRecordAt(r, z, host, "PTR", "CNAME", "NS") == nil {
			sets = append(sets, byHost[host])
		}
	}
	return sets
}

// AutomaticDNSSets lists the records that a zone serves for VMs and forwards.
func AutomaticDNSSets(r Reader, z *api.DNSZone) []api.DNSSet {
	sets := addressSets(r, z)
	if z.Reverse() {
		sets = pointerSets(r, z)
	}
	inSubzone := subzoneHosts(r, z)
	return slices.DeleteFunc(sets, func(s api.DNSSet) bool {
		return inSubzone(s.Host) || DNSRecordAbove(r, z, s.Host, "NS", "DNAME") != nil
	})
}
