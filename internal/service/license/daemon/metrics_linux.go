package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// licenseMetrics report the licenses of tenants and the software licenses of guests.
type licenseMetrics struct {
	server                                       *cluster.Server
	end, expiring, used, owned, softwareExpiring *prometheus.Desc
}

func newLicenseMetrics(server *cluster.Server) *licenseMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("debvisor_"+name, help, append(labels, "name"), nil)
	}
	return &licenseMetrics{server: server,
		end:              desc("license_end_timestamp_seconds", "End of a license's grace period.", "tenant"),
		expiring:         desc("license_expiring", "1 if a license expires within 30 days or has expired, and none replaces it.", "tenant"),
		used:             desc("software_license_used_units", "Units of a software license that VMs use."),
		owned:            desc("software_license_owned_units", "Units of a software license that are owned."),
		softwareExpiring: desc("software_license_expiring", "1 if a software license expires within 30 days or has expired.")}
}

// Describe implements prometheus.Collector.
func (m *licenseMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.end, m.expiring, m.used, m.owned, m.softwareExpiring} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *licenseMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.server.State().Read()
	now, one := Time(view), map[bool]float64{true: 1}
	emit := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	for stored := range fsm.Licenses.All(view) {
		l := fsm.LicenseAt(view, stored, now)
		emit(m.end, float64(l.GraceEnd.Unix()), l.Tenant, l.Name)
		emit(m.expiring, one[l.NeedsRenewal(view, now)], l.Tenant, l.Name)
	}
	for l := range fsm.SoftwareLicenses.All(view) {
		emit(m.used, float64(fsm.LicenseUnits(view, l, fsm.LicenseLoads(view, l, now))), l.Name)
		emit(m.owned, float64(l.Owned), l.Name)
		emit(m.softwareExpiring, one[fsm.SoftwareLicenseExpiring(l, now)], l.Name)
	}
}
