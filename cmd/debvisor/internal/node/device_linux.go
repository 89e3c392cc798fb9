package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/hostdev"
	"github.com/debvisor/debvisor/plugins/sim"
)

// scanDevices is a plugins.DeviceScanner.
func (m *machine) scanDevices() ([]plugins.HostDevice, error) {
	if _, simulated := m.hypervisor.(*sim.Hypervisor); simulated {
		return sim.ScanDevices()
	}
	return hostdev.Scan("/")
}

// devicesIn collects the devices for placement.
func devicesIn(view *fsm.View) place.Devices {
	if fsm.DevicePools.Len(view) == 0 {
		return place.Devices{}
	}
	d := place.Devices{Pools: map[string]*api.DevicePool{}, Inventories: map[string]*api.DeviceInventory{},
		Claims: map[string]map[string][]api.DeviceClaim{}}
	for pool := range fsm.DevicePools.All(view) {
		d.Pools[pool.Name] = pool
	}
	for inventory := range fsm.DeviceInventories.All(view) {
		d.Inventories[inventory.Name], d.Claims[inventory.Name] = inventory, map[string][]api.DeviceClaim{}
		for i := range fsm.Instances.By(view, "owner", inventory.Name) {
			if len(i.Devices) > 0 {
				d.Claims[i.Owner][i.Name] = i.Devices
			}
		}
	}
	return d
}

// deviceMetrics report the use of device pools.
type deviceMetrics struct {
	n       *node
	devices *prometheus.Desc
}

func newDeviceMetrics(n *node) *deviceMetrics {
	return &deviceMetrics{n, prometheus.NewDesc("debvisor_device_pool_devices",
		"Passthrough devices of a pool by state: reserved, or free on a live node.", []string{"name", "state"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *deviceMetrics) Describe(out chan<- *prometheus.Desc) { out <- m.devices }

// Collect implements prometheus.Collector.
func (m *deviceMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.n.server.State().Read()
	for pool := range fsm.DevicePools.All(view) {
		reserved, free := fsm.DevicePoolUse(view, pool)
		out <- prometheus.MustNewConstMetric(m.devices, prometheus.GaugeValue, float64(reserved), pool.Name, "reserved")
		out <- prometheus.MustNewConstMetric(m.devices, prometheus.GaugeValue, float64(free), pool.Name, "free")
	}
}
