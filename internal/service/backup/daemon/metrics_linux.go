package daemon

import (
	"context"
	"slices"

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
}

func newBackupMetrics(node daemon.Node) *backupMetrics {
	m, vm, store := &backupMetrics{node, map[string]*prometheus.Desc{}}, []string{"tenant", "name"}, []string{"store"}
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
	for vm := range fsm.VMs.All(view) {
		if fsm.IsTestVM(view, vm) {
			continue
		}
		s, verdicts := protection.Explain(vm)
		emit("protected", one[s.Protection == api.ProtectionOK], s.Tenant, s.VM)
		emit("failed", one[failed(verdicts, api.CheckBackup) || failed(verdicts, api.CheckCopy)], s.Tenant, s.VM)
		if s.Newest != "" {
			emit("age_seconds", evidence.Now.Sub(s.NewestAt).Seconds(), s.Tenant, s.VM)
		}
		if s.RPO > 0 {
			emit("rpo_seconds", s.RPO.Seconds(), s.Tenant, s.VM)
		}
		if s.Test != nil {
			emit("test_seconds", s.Test.Duration.Seconds(), s.Tenant, s.VM)
		}
		if testFailed := failed(verdicts, api.CheckRestoreTest); testFailed || s.Test != nil {
			emit("test_failed", one[testFailed], s.Tenant, s.VM)
		}
	}
}

func failed(verdicts []fsm.BackupVerdict, check string) bool {
	return slices.ContainsFunc(verdicts, func(v fsm.BackupVerdict) bool {
		return v.Code == api.EventBackupFailed && v.Check == check && v.State == api.ConditionFailing
	})
}
