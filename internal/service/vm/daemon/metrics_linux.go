package daemon

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/plugins"
)

// metricsVMsMax is of how many VMs of this node the metrics tell, the first by
// tenant and name: a scrape stays below a megabyte.
const metricsVMsMax = 1000

// vmMetrics are the counters of the guests of this node.
type vmMetrics struct {
	agent   func() *agent.Agent
	took    *prometheus.Desc
	leftOut *prometheus.Desc
	figures []vmFigure
}

// vmFigure is one figure of a guest.
type vmFigure struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	of   func(plugins.DomainCounters) float64
}

func newVMMetrics(agent func() *agent.Agent) *vmMetrics {
	m := &vmMetrics{agent: agent,
		took:    prometheus.NewDesc("debvisor_stats_read_seconds", "Duration of the last metrics collection.", nil, nil),
		leftOut: prometheus.NewDesc("debvisor_vm_metrics_left_out", "VMs on this node that are omitted from the metrics.", nil, nil),
	}
	add := func(name, help string, kind prometheus.ValueType, of func(plugins.DomainCounters) float64) {
		m.figures = append(m.figures, vmFigure{prometheus.NewDesc("debvisor_vm_"+name, help, []string{"tenant", "vm"}, nil), kind, of})
	}
	disks := func(of func(plugins.DiskCounters) int64) func(plugins.DomainCounters) float64 {
		return func(d plugins.DomainCounters) float64 { return sum(d.Disks, of) }
	}
	nics := func(of func(plugins.NICCounters) int64) func(plugins.DomainCounters) float64 {
		return func(d plugins.DomainCounters) float64 { return sum(d.NICs, of) }
	}
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	add("cpu_seconds_total", "CPU time used by the VM.", counter, func(d plugins.DomainCounters) float64 { return d.CPUTime.Seconds() })
	add("memory_bytes", "Memory allocated to the VM.", gauge, func(d plugins.DomainCounters) float64 { return float64(d.MemoryBytes) })
	add("memory_rss_bytes", "Host memory used by the VM (resident set size).", gauge,
		func(d plugins.DomainCounters) float64 { return float64(d.MemoryRSSBytes) })
	add("disk_read_bytes_total", "Bytes read from the VM's disks.", counter, disks(func(k plugins.DiskCounters) int64 { return k.ReadBytes }))
	add("disk_write_bytes_total", "Bytes written to the VM's disks.", counter,
		disks(func(k plugins.DiskCounters) int64 { return k.WriteBytes }))
	add("disk_reads_total", "Read operations on the VM's disks.", counter, disks(func(k plugins.DiskCounters) int64 { return k.Reads }))
	add("disk_writes_total", "Write operations on the VM's disks.", counter, disks(func(k plugins.DiskCounters) int64 { return k.Writes }))
	add("network_receive_bytes_total", "Bytes received by the VM.", counter,
		nics(func(k plugins.NICCounters) int64 { return k.ReceivedBytes }))
	add("network_send_bytes_total", "Bytes sent by the VM.", counter, nics(func(k plugins.NICCounters) int64 { return k.SentBytes }))
	add("network_drops_total", "Packets dropped on the VM's NICs.", counter,
		nics(func(k plugins.NICCounters) int64 { return k.ReceivedDropped + k.SentDropped }))
	return m
}

func sum[D any](devices []D, of func(D) int64) (total float64) {
	for _, d := range devices {
		total += float64(of(d))
	}
	return total
}

// Describe implements prometheus.Collector.
func (m *vmMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.took
	out <- m.leftOut
	for _, f := range m.figures {
		out <- f.desc
	}
}

// Collect implements prometheus.Collector.
func (m *vmMetrics) Collect(out chan<- prometheus.Metric) {
	guests, took := m.agent().Counters()
	m.tell(out, guests, took)
}

// tell sends the figures of the guests, as many as fit.
func (m *vmMetrics) tell(out chan<- prometheus.Metric, guests map[string]plugins.DomainCounters, took time.Duration) {
	out <- prometheus.MustNewConstMetric(m.took, prometheus.GaugeValue, took.Seconds())
	out <- prometheus.MustNewConstMetric(m.leftOut, prometheus.GaugeValue, float64(max(0, len(guests)-metricsVMsMax)))
	keys := slices.Sorted(maps.Keys(guests))
	for _, key := range keys[:min(len(keys), metricsVMsMax)] {
		tenant, name, _ := strings.Cut(key, "/")
		for _, f := range m.figures {
			out <- prometheus.MustNewConstMetric(f.desc, f.kind, f.of(guests[key]), tenant, name)
		}
	}
}

// CollectStates reports the VMs of the whole cluster, since a lost node cannot report its own. Those that are down come first, so that the
// limit hides no alert. The node's own collector calls it, so that a scrape asks the leader only once which nodes are unreachable.
func CollectStates(g daemon.Gauges, view *fsm.View, unreachable map[string]bool) {
	type vmState struct {
		vm          *api.VM
		node, state string
		down        float64
	}
	var all []vmState
	for vm := range fsm.VMs.All(view) {
		s := vmState{vm: vm, state: api.InstancePending}
		userPaused := false
		if i := fsm.Instances.Get(view, vm.ID); i != nil {
			s.node, s.state, userPaused = i.Owner, i.State, i.Pause != nil && !unreachable[i.Owner]
		}
		if unreachable[s.node] {
			s.state = api.StateUnknown
		}
		s.down = daemon.OneIf(vm.On() && s.state != api.InstanceRunning && !userPaused)
		all = append(all, s)
	}
	slices.SortStableFunc(all, func(a, b vmState) int { return cmp.Compare(b.down, a.down) })
	for _, s := range all[:g.Limit(api.KindVM, len(all), metricsVMsMax)] {
		g.Set("vm_state", "Always 1; the labels give the state and node of a VM.", 1, "tenant", s.vm.Tenant, "vm", s.vm.Name, "node", s.node,
			"state", s.state)
		g.Set("vm_down", "1 if a VM should be running but is not known to be running.", s.down, "tenant", s.vm.Tenant, "vm", s.vm.Name)
	}
}
