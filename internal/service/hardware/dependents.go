package hardware

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// dependentVMs returns the sorted keys of the VMs that run through a component, or have disks or a standby on it.
func dependentVMs(view *fsm.View, node string, c *api.HardwareComponent) (keys []string) {
	for i := range fsm.Instances.By(view, "owner", node) {
		vm := fsm.VMs.Get(view, i.VM)
		if vm != nil && (c.System || usesPool(view, vm, c.Pools) || usesBridge(view, vm, c.Bridges)) {
			keys = append(keys, i.VM)
		}
	}
	for r := range fsm.Replicas.By(view, "node", node) {
		if r.Kind != api.KindVolume || r.Delete || !slices.Contains(c.Pools, r.Pool) {
			continue
		}
		volume := fsm.Volumes.Get(view, r.Of)
		pool := fsm.Pools.Get(view, r.Pool)
		if volume == nil || pool == nil || pool.SeenByAll() {
			continue
		}
		users := fsm.VMs.By(view, "volume", r.Of)
		if volume.StandbyOf != "" {
			users = fsm.VMs.By(view, "id_of", volume.StandbyOf)
		}
		for vm := range users {
			keys = append(keys, api.Key(vm.Tenant, vm.Name))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func usesPool(view *fsm.View, vm *api.VM, pools []string) bool {
	return slices.ContainsFunc(vm.Disks, func(d api.Disk) bool {
		volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
		return volume != nil && slices.Contains(pools, volume.Pool)
	})
}

func usesBridge(view *fsm.View, vm *api.VM, bridges []string) bool {
	return slices.ContainsFunc(vm.NICs, func(nic api.NIC) bool {
		network := fsm.Networks.Get(view, api.Key(vm.Tenant, nic.Network))
		return network != nil && slices.Contains(bridges, network.Device())
	})
}
