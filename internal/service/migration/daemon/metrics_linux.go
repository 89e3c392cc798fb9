package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/journal"
)

// moveCountTimeout is how long a scrape reads the journal. The next scrape continues from there.
const moveCountTimeout = time.Second

// moveMetrics count the failovers and migrations of the whole cluster since this node started. They read the journal's new records at
// each scrape, and so cost nothing on a node that is not scraped.
type moveMetrics struct {
	journal    *journal.Journal
	since      time.Time
	failovers  prometheus.Counter
	migrations *prometheus.CounterVec

	mu    sync.Mutex
	after uint64 // last record that was counted; 0: none yet
}

func newMoveMetrics(j *journal.Journal, since time.Time) *moveMetrics {
	m := &moveMetrics{journal: j, since: since,
		failovers: prometheus.NewCounter(prometheus.CounterOpts{Name: "debvisor_failovers_total",
			Help: "VMs that failed over to another node, excluding failover drills."}),
		migrations: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "debvisor_migrations_total",
			Help: "Migrations in the cluster, by result."}, []string{"result"})}
	m.migrations.WithLabelValues("done")
	m.migrations.WithLabelValues("aborted")
	return m
}

// Describe implements prometheus.Collector.
func (m *moveMetrics) Describe(out chan<- *prometheus.Desc) {
	m.failovers.Describe(out)
	m.migrations.Describe(out)
}

// Collect implements prometheus.Collector.
func (m *moveMetrics) Collect(out chan<- prometheus.Metric) {
	m.catchUp()
	m.failovers.Collect(out)
	m.migrations.Collect(out)
}

// catchUp ignores errors: debvisor_journal_healthy reports them, and the next scrape tries again.
func (m *moveMetrics) catchUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.after == 0 {
		m.after, _ = m.journal.LastBefore(m.since)
	}
	ctx, cancel := context.WithTimeout(context.Background(), moveCountTimeout)
	defer cancel()
	for more := true; more && ctx.Err() == nil; {
		var page []journal.Raw
		page, more, _ = m.journal.Raw(ctx, max(m.after, m.journal.Floor()), math.MaxUint64, journal.PageRecordsMax)
		for _, raw := range page {
			m.after = raw.Index
			m.count(raw.Canonical)
		}
	}
}

func (m *moveMetrics) count(record []byte) {
	var r api.Record
	if !bytes.Contains(record, []byte(`"migration":`)) && !bytes.Contains(record, []byte(`"recovery":`)) ||
		json.Unmarshal(record, &r) != nil || r.Time.Before(m.since) {
		return
	}
	for _, c := range r.Changes {
		var before, after api.Instance
		if c.Kind != api.KindInstance || json.Unmarshal(c.Before, &before) != nil || json.Unmarshal(c.After, &after) != nil {
			continue
		}
		switch ended := before.Migration != nil && after.Migration == nil; {
		case ended && after.Owner == before.Migration.To:
			m.migrations.WithLabelValues("done").Inc()
		case ended:
			m.migrations.WithLabelValues("aborted").Inc()
		case before.Recovery != nil && before.Drill == nil && before.Owner == "" && after.Owner != "":
			m.failovers.Inc()
		}
	}
}
