package agent

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// nicCache holds what the rules and DHCP servers take from the NICs of many VMs, so that a start does not read them all again.
// It belongs to one version of the tables of VMs and networks, which their watch channels identify. Its slices are read-only.
type nicCache struct {
	vms, networks <-chan struct{}

	hosts   memo[[]plugins.Host] // by key of the network
	members memo[[]netip.Addr]   // by key of the firewall
	ports   memo[[]plugins.Port] // by ID of the VM
}

// nicsAt returns the cache for a view.
func (n *networks) nicsAt(view *fsm.View) *nicCache {
	vms, networks := fsm.VMs.Watch(view), fsm.Networks.Watch(view)
	cache := n.nics.Load()
	if cache == nil || cache.vms != vms || cache.networks != networks {
		cache = &nicCache{vms: vms, networks: networks}
		n.nics.Store(cache)
	}
	return cache
}

type memo[T any] struct{ values sync.Map }

func (m *memo[T]) get(key string, compute func() T) T {
	value, ok := m.values.Load(key)
	if !ok {
		value, _ = m.values.LoadOrStore(key, compute())
	}
	return value.(T)
}

// portsOf returns the ports that a VM's configuration has; none if the VM is gone.
func (c *nicCache) portsOf(view *fsm.View, id string) []plugins.Port {
	return c.ports.get(id, func() []plugins.Port {
		if vm := vmByID(view, id); vm != nil {
			return portsOf(view, vm)
		}
		return nil
	})
}

// hostsOf lists the NICs to which a network's DHCP server gives an address.
func hostsOf(view *fsm.View, n *api.Network) (hosts []plugins.Host) {
	for vm := range fsm.VMs.By(view, "network", api.Key(n.Tenant, n.Name)) {
		first := slices.IndexFunc(vm.NICs, func(nic api.NIC) bool { return nic.Network == n.Name })
		for i := range vm.NICs {
			nic := &vm.NICs[i]
			if nic.Network != n.Name || len(nic.Addresses) == 0 {
				continue
			}
			host := plugins.Host{MAC: nic.MAC, Addresses: parseAddresses(nic.Addresses)}
			if i == 0 || i == first && n.SpansCluster() {
				host.Name = vm.Name
			}
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// portsAheadMax is the number of ports on a host from which none gets its rules ahead of its start. It is half of the host's limit.
const portsAheadMax = 2048

// localPorts lists the ports of this node's guests, ordered by device. An interface that the VM no longer has, and its running
// guest still does, keeps what it had.
//
// VMs that are about to start here are included, on bridges that are in use already. The host then loads its rules once for all
// of them, and their starts find nothing to change.
func localPorts(a *Agent, view *fsm.View, nics *nicCache) []plugins.Port {
	recorded := a.records.ports()
	byDevice := make(map[string]*plugins.Port, len(recorded))
	bridges := map[string]bool{}
	for id, ports := range recorded {
		configured := nics.portsOf(view, id)
		for i := range ports {
			port := &ports[i]
			if j := slices.IndexFunc(configured, func(p plugins.Port) bool { return p.MAC == port.MAC && p.Bridge == port.Bridge }); j >= 0 {
				port = &configured[j]
			}
			byDevice[port.Device] = port
			bridges[port.Bridge] = true
		}
	}
	for row := range fsm.Instances.By(view, "owner", a.config.Name) {
		if recorded[row.Name] != nil || row.Adopting || row.State == api.InstanceStopped {
			continue
		}
		configured := nics.portsOf(view, row.Name)
		for i := range configured {
			port := &configured[i]
			if bridges[port.Bridge] && byDevice[port.Device] == nil && len(byDevice) < portsAheadMax {
				byDevice[port.Device] = port
			}
		}
	}
	all := slices.Grow([]plugins.Port(nil), len(byDevice))
	for _, device := range slices.Sorted(maps.Keys(byDevice)) {
		all = append(all, *byDevice[device])
	}
	return all
}
