package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// checkNICVLANs refuses a NIC with VLANs that its network does not allow. The networks exist.
func checkNICVLANs(tx *Tx, vm *api.VM) *api.Error {
	for i, nic := range vm.NICs {
		if len(nic.VLANs) == 0 {
			continue
		}
		network := Networks.Get(tx, api.Key(vm.Tenant, nic.Network))
		_, refused := api.SplitVLANs(nic.VLANs, network.VLANs)
		if len(refused) == 0 {
			continue
		}
		err := api.Invalid(fmt.Sprintf("nics[%d].vlans", i), "network %s does not allow VLAN %s", nic.Network, strings.Join(refused, ", "))
		if network.Driver != api.NetworkBridge {
			return err.Do("use a network with the driver %s", api.NetworkBridge)
		}
		needed := api.VLANRanges(api.VLANIDs(slices.Concat(network.VLANs, refused)))
		return err.Do("an operator can allow it: debvisor network set %s --vlans %s", nic.Network, strings.Join(needed, ","))
	}
	return nil
}

// checkVLANsInUse refuses to remove a VLAN from a network while a NIC carries it.
func checkVLANsInUse(tx *Tx, before, after *api.Network) *api.Error {
	if slices.Equal(before.VLANs, after.VLANs) {
		return nil
	}
	for vm := range VMs.By(tx, "network", api.Key(before.Tenant, before.Name)) {
		for _, nic := range vm.NICs {
			if _, lost := api.SplitVLANs(nic.VLANs, after.VLANs); nic.Network == after.Name && len(lost) > 0 {
				return api.Errorf(api.CodeConflict, "vm %s uses VLAN %s", vm.Name, strings.Join(lost, ", ")).
					Do("remove it from the VM's NIC first").At("vlans").Naming(api.KindVM, keyOf(&vm.Meta))
			}
		}
	}
	return nil
}

// limitVLANs drops the VLANs that the network of a restored NIC does not allow, so that they do not prevent the recovery.
func limitVLANs(network *api.Network, vm string, nic *api.NIC, note func(format string, args ...any)) {
	if kept, lost := api.SplitVLANs(nic.VLANs, network.VLANs); len(lost) > 0 {
		nic.VLANs = kept
		note("vm %s loses VLAN %s, which network %s does not allow", vm, strings.Join(lost, ", "), network.Name)
	}
	if len(nic.VLANs) > 0 && len(nic.Firewalls) > 0 {
		nic.VLANs = nil
		note("vm %s loses its VLANs on network %s, because the NIC keeps its current firewalls", vm, network.Name)
	}
}
