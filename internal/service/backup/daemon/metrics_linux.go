package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// backupMetrics report the protection of VMs and the size of stores, once the cluster has a store.
type backupMetrics struct {
	server *cluster.Server
	descs  map[string]*prometheus.Desc
}

func newBackupMetrics(server *cluster.Server) *backupMetrics {
	m, vm, store := &backupMetrics{server, map[string]*prometheus.Desc{}}, []string{"tenant", "name"}, []string{"store"}
	for _, d := range []struct {
		name, help string
		labels     []string
	}{
		{"protected", "1 if a policy covers the VM and its backups meet the policy's targets.", vm},
		{"failed", "1 if the last backup of a VM failed.", vm},
		{"age_seconds", "Age of the newest good backup of a VM.", vm},
		{"rpo_seconds", "Maximum age that the policies allow for the newest backup of a VM.", vm},
		{"test_seconds", "Duration of the last restore test of a VM.", vm},
		{"test_failed", "1 if the last restore test of a VM failed.", vm},
		{"store_used_bytes", "Size of a backup store.", store},
		{"store_data_bytes", "Size of all backups in a store, before deduplication and compression.", store},
		{"store_damaged_backups", "Backups in a store that cannot be restored completely.", store},
		{"store_failed", "1 if the last maintenance of a store failed.", store},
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
	view, now, one := m.server.State().Read(), m.server.Time(), map[bool]float64{true: 1}
	if fsm.BackupStores.Len(view) == 0 {
		return
	}
	emit := func(name string, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(m.descs[name], prometheus.GaugeValue, value, labels...)
	}
	for state := range fsm.BackupStoreStates.All(view) {
		s := fsm.StoreStatus(view, state, now)
		emit("store_used_bytes", float64(s.UsedBytes), s.Store)
		emit("store_data_bytes", float64(s.DataBytes), s.Store)
		emit("store_damaged_backups", float64(s.Damaged), s.Store)
		emit("store_failed", one[s.Error != ""], s.Store)
	}
	protection := fsm.NewProtection(view, now)
	for vm := range fsm.VMs.All(view) {
		if fsm.IsTestVM(view, vm) {
			continue
		}
		s := protection.Of(vm)
		emit("protected", one[s.Protection == api.ProtectionOK], s.Tenant, s.VM)
		emit("failed", one[lastBackupFailed(view, vm)], s.Tenant, s.VM)
		if s.Newest != "" {
			emit("age_seconds", now.Sub(s.NewestAt).Seconds(), s.Tenant, s.VM)
		}
		if s.RPO > 0 {
			emit("rpo_seconds", s.RPO.Seconds(), s.Tenant, s.VM)
		}
		if s.Test != nil {
			emit("test_seconds", s.Test.Duration.Seconds(), s.Tenant, s.VM)
			emit("test_failed", one[!s.Test.Passed], s.Tenant, s.VM)
		}
	}
}

func lastBackupFailed(view *fsm.View, vm *api.VM) bool {
	for _, b := range fsm.BackupsOf(view, vm.Tenant, vm.ID) { // newest first
		if failed := b.State == api.BackupFailed; failed || b.Good() {
			return failed
		}
	}
	return false
}
