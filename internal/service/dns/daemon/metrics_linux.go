package daemon

import (
	"cmp"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/internal/service/dns"
)

// zoneSeriesMax is the number of zones with series of their own.
const zoneSeriesMax = 250

// oldestZones sorts by age, so that a new zone does not end the series of another.
func (d *Daemon) oldestZones() []*api.DNSZone {
	return slices.SortedStableFunc(fsm.DNSZones.All(d.node.Cluster.State().Read()), func(a, b *api.DNSZone) int {
		return cmp.Compare(a.Created, b.Created)
	})
}

func (d *Daemon) gauges(g daemon.Gauges) {
	report := d.report(dns.ReportQuery{})
	states := map[string]int{"served": 0, "failing": 0}
	lagging := 0
	for _, z := range report.Zones {
		if z.Problem != "" {
			states["failing"]++
		} else if z.Served {
			states["served"]++
		}
		for _, s := range z.Secondaries {
			if s.Overdue || s.Problem != "" {
				lagging++
			}
		}
	}
	g.Set("dns_listening", "1 if this node listens on all addresses of dns_listen.", daemon.OneIf(report.Problem == ""))
	g.Each("dns_zones", "Hosted DNS zones on this node, by state: served or failing.", "state", states)
	g.Set("dns_secondaries_lagging", "Secondaries that lag or do not answer this node, counted once for each zone.", float64(lagging))
	zones := d.oldestZones()
	for _, z := range zones[:g.Limit(api.KindDNSZone, len(zones), zoneSeriesMax)] {
		served := report.Zones[z.Domain]
		if served.Served {
			g.Set("dns_zone_serial", "Serial of a DNS zone as this node serves it.", float64(served.Serial), "tenant", z.Tenant, "zone", z.Name)
		}
		if !served.SignaturesExpire.IsZero() {
			g.Set("dns_signatures_end_timestamp_seconds", "Expiry time of the DNSSEC signatures that this node serves for a zone.",
				float64(served.SignaturesExpire.Unix()), "tenant", z.Tenant, "zone", z.Name)
		}
	}
}

type countKey struct{ domain, rcode, transport string }

// counters exports the counts of the server.
type counters struct {
	daemon                      *Daemon
	queries, zoneQueries, drops *prometheus.Desc

	mu     sync.Mutex
	last   map[countKey]uint64 // at the previous scrape
	totals map[countKey]uint64 // without domains; they do not fall when a zone is deleted
}

func newCounters(d *Daemon) *counters {
	c := &counters{daemon: d, totals: map[countKey]uint64{},
		queries: prometheus.NewDesc("debvisor_dns_queries_total",
			"DNS requests that this node has answered, by response code and transport.", []string{"rcode", "transport"}, nil),
		zoneQueries: prometheus.NewDesc("debvisor_dns_zone_queries_total",
			"DNS requests that this node has answered, by zone and response code.", []string{"tenant", "zone", "rcode"}, nil),
		drops: prometheus.NewDesc("debvisor_dns_dropped_total",
			"DNS requests without a regular response, by reason: rate_limit, malformed or internal_error.", []string{"reason"}, nil)}
	for _, rcode := range []string{"NOERROR", "NXDOMAIN", "REFUSED", "SERVFAIL"} { // rate() misses the first count of a new series
		c.totals[countKey{rcode: rcode, transport: "udp"}] = 0
		c.totals[countKey{rcode: rcode, transport: "tcp"}] = 0
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *counters) Describe(out chan<- *prometheus.Desc) {
	out <- c.queries
	out <- c.zoneQueries
	out <- c.drops
}

// Collect implements prometheus.Collector.
func (c *counters) Collect(out chan<- prometheus.Metric) {
	send := func(desc *prometheus.Desc, value uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value), labels...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance()
	for key, total := range c.totals {
		send(c.queries, total, key.rcode, key.transport)
	}
	oldest := c.daemon.oldestZones()
	zones := map[string]*api.DNSZone{}
	sums := map[countKey]uint64{}
	for _, z := range oldest[:min(len(oldest), zoneSeriesMax)] {
		zones[z.Domain] = z
		sums[countKey{domain: z.Domain, rcode: "NOERROR"}] = 0
	}
	for key, count := range c.last {
		if zones[key.domain] != nil {
			sums[countKey{domain: key.domain, rcode: key.rcode}] += count
		}
	}
	for key, sum := range sums {
		send(c.zoneQueries, sum, zones[key.domain].Tenant, zones[key.domain].Name, key.rcode)
	}
	stats := c.daemon.server.Stats()
	send(c.drops, stats.Limited, "rate_limit")
	send(c.drops, stats.Malformed, "malformed")
	send(c.drops, stats.Panics, "internal_error")
}

func (c *counters) advance() {
	present := map[countKey]uint64{}
	for _, count := range c.daemon.server.Counts() {
		key := countKey{count.Domain, count.Rcode, count.Transport}
		present[key] = count.Responses
		increase := count.Responses
		if c.last[key] <= increase { // otherwise the zone was created again
			increase -= c.last[key]
		}
		c.totals[countKey{rcode: key.rcode, transport: key.transport}] += increase
	}
	c.last = present
}
