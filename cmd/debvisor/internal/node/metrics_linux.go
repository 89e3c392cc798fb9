package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
	vmdaemon "github.com/debvisor/debvisor/internal/service/vm/daemon"
)

// nodeMetrics reads the figures of a node when somebody asks for them.
type nodeMetrics struct {
	n      *node
	losses daemon.Recent[simulatedLosses]

	leads, term, commit, applied, lastLog, snapshot, contact, fsync *prometheus.Desc
	journal, certificate, ownCert, nodes, vms, instances, tasks     *prometheus.Desc
	reachable                                                       *prometheus.Desc
}

// simulatedLosses is the part of the cluster's status that needs a picture of all VMs.
type simulatedLosses struct {
	survival   []api.Survival
	protection api.Protection
}

func newRegistry(n *node) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("debvisor_"+name, help, labels, nil)
	}
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), &nodeMetrics{
		n:           n,
		leads:       d("raft_leader", "1 if this node is the leader."),
		term:        d("raft_term", "Current Raft term."),
		commit:      d("raft_commit_index", "Index of the last committed Raft entry."),
		applied:     d("raft_applied_index", "Index of the last Raft entry applied on this node."),
		lastLog:     d("raft_log_index", "Index of the last entry in this node's Raft log."),
		snapshot:    d("raft_snapshot_index", "Index of this node's latest Raft snapshot."),
		contact:     d("raft_leader_contact_seconds", "Time since the last contact with the leader; 0 on the leader."),
		fsync:       d("raft_fsync_p99_seconds", "99th percentile of Raft log write latency."),
		journal:     d("journal_last_index", "Index of the last record in this node's audit log."),
		certificate: d("certificate_end_timestamp_seconds", "Expiry time of this node's certificate."),
		ownCert:     d("own_certificate_end_timestamp_seconds", "Expiry time of the browser certificate (tls_cert), if one is configured."),
		nodes:       d("nodes", "Cluster nodes, by lease state.", "lease"),
		vms:         d("vms", "VMs, by desired power state.", "power"),
		instances:   d("instances", "VMs, by state; unknown while their node is unreachable.", "state"),
		reachable:   d("node_reachable", "1 while the node is reachable and holds its lease.", "node"),
		tasks:       d("tasks", "Tasks by state.", "state"),
	})
	for _, s := range n.services {
		registry.MustRegister(s.Collectors...)
	}
	return registry
}

// Describe implements prometheus.Collector. It describes nothing, because gauges are described where they are set.
func (*nodeMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *nodeMetrics) Collect(out chan<- prometheus.Metric) {
	stats, view := m.n.server.Stats(), m.n.server.State().Read()
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(m.leads, daemon.OneIf(stats.Leader.ID == stats.Self.ID))
	gauge(m.term, float64(stats.Term))
	gauge(m.commit, float64(stats.Commit))
	gauge(m.applied, float64(stats.Applied))
	gauge(m.lastLog, float64(stats.LastLog))
	gauge(m.snapshot, float64(stats.Snapshot))
	gauge(m.contact, stats.LastContact.Seconds())
	gauge(m.fsync, stats.FsyncP99.Seconds())
	gauge(m.journal, float64(stats.Journal.Last))
	gauge(m.certificate, float64(stats.CertificateTo.Unix()))
	if own := m.n.server.OwnCertificate(); own != nil {
		gauge(m.ownCert, float64(own.NotAfter.Unix()))
	}
	g := gauges{daemon.NewGauges(out)}
	status := m.status(g.Gauges, view)
	unreachable, reachable := status.Unreachable(), map[string]int{}
	g.host(m.n, view)
	g.cluster(view, status)
	vmdaemon.CollectStates(g.Gauges, view, unreachable)
	g.networks(view)
	g.access(view, m.n.server.Time())
	leases, power, tasks := map[string]int{}, map[string]int{"on": 0, "off": 0}, map[string]int{}
	states := map[string]int{api.InstanceRunning: 0, api.StateUnknown: 0}
	for n := range fsm.Nodes.All(view) {
		leases[n.Lease]++
		if reachable[n.Name] = 1; unreachable[n.Name] {
			reachable[n.Name] = 0
		}
	}
	for v := range fsm.VMs.All(view) {
		if v.On() {
			power["on"]++
		} else {
			power["off"]++
		}
	}
	for i := range fsm.Instances.All(view) {
		if unreachable[i.Owner] {
			states[api.StateUnknown]++
		} else {
			states[i.State]++
		}
	}
	for t := range fsm.Tasks.All(view) {
		tasks[t.State]++
	}
	all := map[*prometheus.Desc]map[string]int{m.nodes: leases, m.vms: power, m.instances: states, m.tasks: tasks, m.reachable: reachable}
	for d, counts := range all {
		for label, count := range counts {
			gauge(d, float64(count), label)
		}
	}
}

// status is clusterStatus with a simulation that scrapes share.
func (m *nodeMetrics) status(g daemon.Gauges, view *fsm.View) *api.ClusterStatus {
	status := m.n.memberStatus(context.Background()) // it has its own timeout
	losses, at := m.losses.Get(daemon.NewMoment(view, status.Leader, m.n.server.Time()), func() simulatedLosses {
		picture := place.New(pictureOf(view))
		return simulatedLosses{picture.Survives(), picture.Protection()}
	})
	g.Computed("failover", at)
	status.Survival = withReachableVoters(losses.survival, status)
	status.Protection = &losses.protection
	return status
}
