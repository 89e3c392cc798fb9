package place

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Devices are the passthrough devices of the cluster.
type Devices struct {
	Pools       map[string]*api.DevicePool              // by name
	Inventories map[string]*api.DeviceInventory         // by node
	Claims      map[string]map[string][]api.DeviceClaim // by node and ID of the VM, which may be deleted
}

// allocate returns the devices that a VM has or would get on a host, or the reason why it gets none.
func (c *Cluster) allocate(vm *api.VM, h *host) (claims []api.DeviceClaim, why string) {
	if len(vm.Devices) == 0 {
		return nil, ""
	}
	stored := c.devices.Claims[h.row.Name]
	if own := stored[vm.ID]; own != nil {
		return own, ""
	}
	var taken []api.DeviceClaim
	for _, claims := range stored {
		taken = append(taken, claims...)
	}
	for g := range h.guests {
		taken = append(taken, g.devices...)
	}
	var pools []*api.DevicePool
	for _, name := range vm.Devices {
		pools = append(pools, c.devices.Pools[name])
	}
	if at := slices.Index(pools, nil); at >= 0 {
		return nil, "device pool " + vm.Devices[at] + " does not exist"
	}
	return c.devices.Inventories[h.row.Name].Allocate(pools, taken)
}

func hasDevices(r *request, h *host) bool { return len(r.vm.Devices) == 0 || whyDevices(r, h) == "" }

func whyDevices(r *request, h *host) string {
	_, why := r.c.allocate(r.vm, h)
	return why
}
