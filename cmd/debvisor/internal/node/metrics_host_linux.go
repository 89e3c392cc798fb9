package node

import (
	"context"
	"runtime"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/plugins"
)

// host reports what only this node knows.
func (g gauges) host(n *node, view *fsm.View) {
	name := n.server.Self().Name
	_, hasLeader := n.server.Leader()
	_, _, gap := n.server.Journal().Gap()
	g.Set("build_info", "Always 1; the labels give the version of this node.", 1, "node", name, "version", n.process.Version, "goversion",
		runtime.Version())
	g.Set("raft_has_leader", "1 while this node knows a leader.", daemon.OneIf(hasLeader))
	g.Set("journal_healthy", "1 while this node's audit log is writable and has no gaps.",
		daemon.OneIf(!gap && n.server.Journal().Healthy() == nil))
	if n.agent == nil || n.machine == nil {
		return
	}
	if s, err := n.agent.NodeStats(api.StatsQuery{}); err == nil { // otherwise the series have a gap
		g.Set("node_cpus", "CPUs of this node.", float64(s.CPUs), "node", name)
		g.Set("node_cpu_usage_ratio", "CPU usage of this node; 1 is all of its CPUs.", s.Now.CPUPercent/100, "node", name)
		g.Set("node_load1", "Load average of this node over one minute.", s.Now.Load, "node", name)
		g.Set("node_memory_bytes", "Memory of this node.", float64(s.MemoryBytes), "node", name)
		g.Set("node_memory_used_bytes", "Memory of this node that is in use.", float64(s.Now.MemoryUsedBytes), "node", name)
	}
	var cpus, memory float64
	for i := range fsm.Instances.All(view) {
		if vm := fsm.VMs.Get(view, i.VM); i.Owner == name && vm != nil && vm.On() {
			cpus, memory = cpus+float64(vm.CPUs), memory+float64(vm.MemoryBytes)
		}
	}
	g.Set("node_vcpus_allocated", "vCPUs of the powered-on VMs of this node.", cpus, "node", name)
	g.Set("node_memory_allocated_bytes", "Memory of the powered-on VMs of this node.", memory, "node", name)
	g.pools(view, name, n.agent.PoolStats("", api.StatsQuery{}))
	if leases, err := n.machine.network.Leases(context.Background()); err == nil { // it reads local files
		g.Set("dhcp_leases", "Active DHCP leases on this node.", float64(len(leases)), "node", name)
	}
	failing := 0
	if monitor, ok := n.machine.network.(plugins.ServerMonitor); ok {
		failing = len(monitor.FailingServers())
	}
	g.Set("dhcp_servers_failing", "DNS and DHCP servers of this node that keep exiting.", float64(failing), "node", name)
}

// pools reports the space of a shared pool without a node, so that the series of all nodes differ only by their scrape target.
func (g gauges) pools(view *fsm.View, node string, usage map[string]api.PoolUsage) {
	for name, u := range usage {
		pool := fsm.Pools.Get(view, name)
		if pool == nil {
			continue
		}
		g.Set("pool_available", "1 if this node can use a pool.", daemon.OneIf(u.Reason == ""), "pool", name, "driver", pool.Driver, "node", node)
		if u.TotalBytes == 0 {
			continue
		}
		labels := []string{"pool", name, "driver", pool.Driver, "node", node}
		if pool.SeenByAll() {
			labels[len(labels)-1] = ""
		}
		g.Set("pool_size_bytes", "Size of a pool. The node label is empty for a shared pool.", float64(u.TotalBytes), labels...)
		g.Set("pool_used_bytes", "Used space of a pool. The node label is empty for a shared pool.", float64(u.UsedBytes), labels...)
	}
}
