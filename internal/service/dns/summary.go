package dns

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Limits of the DNS part of a host report, whose other parts must arrive however many zones fail.
const (
	summaryBytesMax     = 64 << 10
	truncatedTenantsMax = 128
)

// Summarize reduces a report to the unhealthy zones and secondaries, for a host report. Tenants with few of them come first, so that
// one tenant cannot hide the problems of the others.
func Summarize(report *service.DNSReport, now time.Time) {
	all := report.Zones
	domains := map[string][]string{} // by tenant
	weight := map[string]int{}
	for domain, z := range all {
		z.Secondaries = slices.DeleteFunc(z.Secondaries, service.DNSSecondaryReport.Healthy)
		all[domain] = z
		expiring := !z.SignaturesExpire.IsZero() && z.SignaturesExpire.Sub(now) < api.DNSSignatureWarning
		if !z.Served || z.Problem != "" || len(z.Secondaries) > 0 || expiring {
			domains[z.Tenant] = append(domains[z.Tenant], domain)
			weight[z.Tenant] += 1 + len(z.Secondaries)
		}
	}
	lightFirst := func(a, b string) int { return cmp.Or(weight[a]-weight[b], cmp.Compare(a, b)) }
	report.Zones = map[string]service.DNSZoneReport{}
	size := 0
	for _, tenant := range slices.SortedFunc(maps.Keys(domains), lightFirst) {
		slices.Sort(domains[tenant])
		for _, domain := range domains[tenant] {
			encoded, err := json.Marshal(all[domain])
			size += len(domain) + len(encoded)
			if err != nil || size > summaryBytesMax {
				report.Truncated = append(report.Truncated, tenant)
				break
			}
			report.Zones[domain] = all[domain]
		}
	}
	if len(report.Truncated) > truncatedTenantsMax {
		report.Truncated = []string{"*"}
	}
}
