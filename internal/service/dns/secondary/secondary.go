// Package secondary notifies the secondary name servers of zones (RFC 1996), and checks their serials.
package secondary

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/backoff"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dns/server"
)

const (
	workersMax      = 32 // in each of three queues
	roundPause      = 100 * time.Millisecond
	checkEvery      = 30 * time.Second
	checksPerSecond = 50 // of secondaries that are current; with more of them, checkEvery grows
	transferGrace   = 30 * time.Second
	problemBytesMax = 200
)

// Zone is a zone as this node serves it.
type Zone struct {
	Domain      string
	Serial      uint32
	Secondaries []string // the zone's notify
	Keys        []server.Key
}

// Config has the dependencies of a Monitor.
type Config struct {
	Listen []netip.AddrPort           // secondaries know this node by these addresses
	Check  func(netip.AddrPort) error // refuses an address that the node may not contact
	Dial   DialFunc                   // nil: UDP

	Panics *panics.Monitor // may be nil
}

// Monitor follows the secondaries of all zones. It runs goroutines only while it sends. It is safe for concurrent use.
type Monitor struct {
	config Config
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu      sync.Mutex
	zones   map[string][]*target
	targets int
	// New secondaries and those that have failed have their own queues, so that their timeouts do not delay the others.
	healthy, unchecked, failing queue
}

type queue struct {
	waiting []*target
	workers int
}

// target is one secondary of one zone.
type target struct {
	peer peer // belongs to the worker while busy

	zone          *Zone
	report        service.DNSSecondaryReport
	timer         *time.Timer
	busy, removed bool
	changed       bool // the zone has changed since the last round began
	failures      int
	wanted        uint32 // the oldest serial that it has not reached
	wantedAt      time.Time
}

// New returns a Monitor without zones.
func New(config Config) *Monitor {
	if config.Dial == nil {
		config.Dial = dialUDP
	}
	ctx, cancel := context.WithCancel(config.Panics.Watch(context.Background()))
	return &Monitor{config: config, ctx: ctx, cancel: cancel, zones: map[string][]*target{}}
}

// Set replaces a zone, and notifies its secondaries of a new serial. A zone without secondaries is forgotten. Set does not block.
func (m *Monitor) Set(z Zone) {
	m.mu.Lock()
	defer m.mu.Unlock()
	former := map[string]*target{}
	for _, t := range m.zones[z.Domain] {
		former[t.report.Address] = t
	}
	m.targets += len(z.Secondaries) - len(former)
	delete(m.zones, z.Domain)
	for _, text := range z.Secondaries {
		t := former[text]
		delete(former, text)
		if t == nil {
			t = m.newTarget(text)
		}
		if t.zone == nil || t.zone.Serial != z.Serial || !t.report.Healthy() {
			t.changed = true
			m.enqueue(t)
		}
		t.zone = &z
		m.zones[z.Domain] = append(m.zones[z.Domain], t)
	}
	for _, t := range former {
		t.removed = true
		t.timer.Stop()
	}
}

// Report returns the last results for the secondaries of a zone.
func (m *Monitor) Report(domain string) (reports []service.DNSSecondaryReport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.zones[domain] {
		reports = append(reports, t.report)
	}
	return reports
}

// Close aborts all exchanges, and waits for them.
func (m *Monitor) Close() {
	m.mu.Lock()
	m.cancel()
	for _, targets := range m.zones {
		for _, t := range targets {
			t.timer.Stop()
		}
	}
	m.mu.Unlock()
	m.work.Wait()
}

func (m *Monitor) newTarget(text string) *target {
	address, _ := api.ParseDNSServer(text) // Apply has validated it
	t := &target{peer: peer{config: &m.config, address: netip.AddrPortFrom(address.Addr().Unmap(), address.Port())}}
	t.report.Address = text
	t.timer = time.AfterFunc(checkEvery, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.enqueue(t)
	})
	return t
}

// enqueue needs mu.
func (m *Monitor) enqueue(t *target) {
	if t.busy || t.removed || m.ctx.Err() != nil {
		return
	}
	t.busy = true
	q := &m.healthy
	if t.report.CheckedAt.IsZero() {
		q = &m.unchecked
	} else if t.report.Problem != "" || t.report.Notify != "" {
		q = &m.failing
	}
	q.waiting = append(q.waiting, t)
	if q.workers < workersMax {
		q.workers++
		m.work.Go(func() { m.drain(q) })
	}
}

func (m *Monitor) drain(q *queue) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(q.waiting) > 0 && m.ctx.Err() == nil {
		t := q.waiting[0]
		q.waiting = q.waiting[1:]
		if t.removed {
			continue
		}
		z := t.zone
		notify := t.changed || t.failures > 0 && (t.report.Notify != "" || t.report.Overdue)
		if t.changed {
			t.failures = 0
		}
		t.changed = false
		report := t.report
		m.mu.Unlock()
		t.peer.round(m.ctx, z, notify, &report)
		m.mu.Lock()
		t.report = report
		m.schedule(t, z.Serial)
	}
	q.workers--
}

// schedule judges the last round, and plans the next. A secondary that keeps up with a busy zone never becomes overdue.
func (m *Monitor) schedule(t *target, serial uint32) {
	t.busy = false
	answered := t.report.Problem == ""
	current := answered && *t.report.Serial == serial
	progressed := answered && !api.DNSSerialAfter(t.wanted, *t.report.Serial) && !api.DNSSerialAfter(*t.report.Serial, t.zone.Serial)
	if current || progressed || t.wantedAt.IsZero() {
		t.wanted = serial
		t.wantedAt = time.Now()
	}
	t.report.Overdue = time.Since(t.wantedAt) > transferGrace
	pause := max(checkEvery, time.Duration(m.targets)*time.Second/checksPerSecond)
	if current {
		t.failures = 0
	} else {
		t.failures++
		pause = backoff.Policy{First: 2 * roundPause, Max: pause}.Delay(t.failures)
	}
	if t.changed {
		pause = roundPause
	}
	if !t.removed && m.ctx.Err() == nil {
		t.timer.Reset(pause)
	}
}
