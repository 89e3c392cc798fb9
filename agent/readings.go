package agent

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Readings calls record with the metrics of this node, its VMs and its pools that were measured since the last call.
// The kind and the ID name the object. record must not call the agent.
func (a *Agent) Readings(record func(kind, id, metric string, value float64)) {
	view := a.view()
	a.spaces.mu.Lock()
	for name, one := range a.spaces.of {
		if p := fsm.Pools.Get(view, name); p != nil && p.Created == one.made && !one.recorded && one.status.Reason == "" {
			one.recorded = true
			record(api.KindPool, p.ID, "pool_used_bytes", float64(max(0, one.status.TotalBytes-one.status.FreeBytes)))
			record(api.KindPool, p.ID, "pool_size_bytes", float64(one.status.TotalBytes))
		}
	}
	a.spaces.mu.Unlock()

	s := &a.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	self := fsm.Nodes.Get(view, a.config.Name)
	if self == nil || s.at.Equal(s.recorded) {
		return
	}
	s.recorded = s.at
	node := func(metric string, v float64) { record(api.KindNode, self.ID, "node_"+metric, v) }
	c := s.node.counters
	node("load", c.Load)
	node("memory_bytes", float64(c.MemoryBytes))
	node("memory_used_bytes", float64(c.MemoryBytes-c.MemoryAvailableBytes))
	if s.node.hasRates {
		s.node.now.rates(1, node)
	}
	for id, g := range s.guests {
		row := fsm.Instances.Get(view, id)
		if !g.at.Equal(s.at) || row == nil || row.Owner != a.config.Name {
			continue
		}
		guest := func(metric string, v float64) { record(api.KindVM, id, "vm_"+metric, v) }
		for metric, v := range map[string]int64{"memory_bytes": g.counters.MemoryBytes, "memory_rss_bytes": g.counters.MemoryRSSBytes,
			"memory_used_bytes": g.counters.MemoryUsedBytes} {
			if v > 0 { // otherwise it is unknown
				guest(metric, float64(v))
			}
		}
		if vm := fsm.VMs.Get(view, row.VM); vm != nil && g.hasRates {
			cpus := cmp.Or(g.counters.CPUs, vm.CPUs)
			guest("cpus", float64(cpus))
			g.now.rates(max(1, cpus), guest)
		}
	}
}

// rates reports the values that take two readings, by their JSON names. The CPU usage is divided by cpus.
func (p point) rates(cpus int, record func(metric string, value float64)) {
	record("cpu_percent", min(100, float64(p.values[valueCPU])/float64(cpus)))
	for i, metric := range [values]string{
		valueDiskRead: "disk_read_bytes_per_second", valueDiskWrite: "disk_write_bytes_per_second",
		valueReads: "disk_reads_per_second", valueWrites: "disk_writes_per_second",
		valueReadLatency: "disk_read_latency_ms", valueWriteLatency: "disk_write_latency_ms",
		valueReceive: "network_receive_bytes_per_second", valueSend: "network_send_bytes_per_second", valueDrops: "network_drops_per_second",
	} {
		if metric != "" {
			record(metric, float64(p.values[i]))
		}
	}
}
