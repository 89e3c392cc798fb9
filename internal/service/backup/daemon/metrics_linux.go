package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	rules "github.com/debvisor/debvisor/internal/service/backup"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// backupMetrics report the protection of VMs and the size of stores, once the cluster has a store.
type backupMetrics struct {
	node  daemon.Node
	descs map[string]*prometheus.Desc
	vms   daemon.Recent[[]protectedVM]
}

// protectedVM is the part of a VM's metrics that scrapes share.
type protectedVM struct {
	tenant, name string
	newest       time.Time // zero: it has no good backup
	gauges       []prometheus.Metric
}

func newBackupMetrics(node daemon.Node) *backupMetrics {
	m, vm, store := &backupMetrics{node: node, descs: map[string]*prometheus.Desc{}}, []string{"tenant", "name"}, []string{"store"}
	for _, d := range []struct {
		name, help string
		labels     []string
	}{
		{"protected", "1 if a policy covers the VM and its backups meet the policy's targets.", vm},
		{"failed", "1 if the last backup or copy of a VM failed or is damaged, or the next one cannot run.", vm},
		{"age_seconds", "Age of the newest good backup of a VM.", vm},
		{"rpo_seconds", "Maximum age that the policies allow for the newest backup of a VM.", vm},
		{"test_seconds", "Duration of the last restore test of a VM.", vm},
		{"test_failed", "1 if the last restore test of a VM failed or exceeded its RTO, or the next one does not run.", vm},
		{"store_used_bytes", "Size of a backup store.", store},
		{"store_data_bytes", "Size of all backups in a store, before deduplication and compression.", store},
		{"store_damaged_backups", "Backups in a store that cannot be restored completely.", store},
		{"store_failed", "1 if a store is unavailable or damaged, or its maintenance failed.", store},
	} {
		m.descs[d.name] = prometheus.NewDesc("debvisor_backup_"+d.name, d.help, d.labels, nil)
	}
	return m
}

// Describe implements prometheus.Collector.
func (m *backupMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range m.descs {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *backupMetrics) Collect(out chan<- prometheus.Metric) {
	view, one := m.node.Cluster.State().Read(), map[bool]float64{true: 1}
	if fsm.BackupStores.Len(view) == 0 {
		return
	}
	emit := func(name string, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(m.descs[name], prometheus.GaugeValue, value, labels...)
	}
	evidence := m.node.API().Evidence(context.Background(), view)
	protection := rules.Protection(evidence)
	for state := range fsm.BackupStoreStates.All(view) {
		s, _ := protection.Store(state)
		emit("store_used_bytes", float64(s.UsedBytes), s.Store)
		emit("store_data_bytes", float64(s.DataBytes), s.Store)
		emit("store_damaged_backups", float64(s.Damaged), s.Store)
		emit("store_failed", one[s.Error != "" && rules.Judged(evidence, state)], s.Store)
	}
	vms, at := m.vms.Get(m.node.Moment(view), func() []protectedVM { return m.judge(view, protection) })
	for _, vm := range vms {
		for _, gauge := range vm.gauges {
			out <- gauge
		}
		if !vm.newest.IsZero() {
			emit("age_seconds", evidence.Now.Sub(vm.newest).Seconds(), vm.tenant, vm.name)
		}
	}
	daemon.NewGauges(out).Computed("backups", at)
}

func (m *backupMetrics) judge(view *fsm.View, protection *fsm.Protection) (all []protectedVM) {
	for vm := range fsm.VMs.All(view) {
		if fsm.IsTestVM(view, vm) {
			continue
		}
		s, verdicts := protection.Explain(vm)
		p := protectedVM{tenant: s.Tenant, name: s.VM}
		add := func(name string, value float64) {
			p.gauges = append(p.gauges, prometheus.MustNewConstMetric(m.descs[name], prometheus.GaugeValue, value, s.Tenant, s.VM))
		}
		add("protected", daemon.OneIf(s.Protection == api.ProtectionOK))
		add("failed", daemon.OneIf(failed(verdicts, api.CheckBackup) || failed(verdicts, api.CheckCopy)))
		if s.Newest != "" {
			p.newest = s.NewestAt
		}
		if s.RPO > 0 {
			add("rpo_seconds", s.RPO.Seconds())
		}
		if s.Test != nil {
			add("test_seconds", s.Test.Duration.Seconds())
		}
		if testFailed := failed(verdicts, api.CheckRestoreTest); testFailed || s.Test != nil {
			add("test_failed", daemon.OneIf(testFailed))
		}
		all = append(all, p)
	}
	return all
}

func failed(verdicts []fsm.BackupVerdict, check string) bool {
	return slices.ContainsFunc(verdicts, func(v fsm.BackupVerdict) bool {
		return v.Code == api.EventBackupFailed && v.Check == check && v.State == api.ConditionFailing
	})
}
