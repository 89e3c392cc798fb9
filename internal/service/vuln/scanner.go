package vuln

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/backoff"
	"github.com/debvisor/debvisor/internal/lib/panics"
	matcher "github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// Limits of a Scanner.
const (
	pauseMax     = time.Hour        // between passes
	blockedPause = 15 * time.Second // while a due scan cannot start
	settleTime   = time.Second      // in which changes and results are gathered for one log entry
	queriesMax   = 4                // that read inventories at a time
)

var passRetry = backoff.Policy{First: time.Second, Max: 5 * time.Minute}

// Source runs the inventory script, and returns its output. Each method has its own time limit.
type Source interface {
	Host(ctx context.Context) ([]byte, error)
	Guest(ctx context.Context, vm *api.VM) ([]byte, error)
	// Image fails with api.CodeNotFound if the image has no operating system, and with api.CodeConflict or api.CodeInvalid
	// if its content is the cause in another way.
	Image(ctx context.Context, image *api.Image) ([]byte, error)
}

// Config holds the settings and dependencies of a Scanner.
type Config struct {
	Node   string
	Dir    string // for the inventories; created with the first one
	State  *fsm.FSM
	Source Source
	Logger hclog.Logger
	// Now is the cluster's time.
	Now func() time.Time
	// CatchUp returns once State has every committed entry.
	CatchUp func(ctx context.Context) error
	// Propose commits an entry in the node's name, and returns once State has it.
	Propose  func(ctx context.Context, e fsm.Entry) error
	OpenFeed func(ctx context.Context) (*matcher.Feed, error)
}

// Scanner takes and matches the inventories of one node. Without a feed, it only scans on request.
type Scanner struct {
	config   Config
	store    store
	requests requests
	queries  chan struct{} // a semaphore

	// Only Run uses these.
	entries map[Object]*entry // nil until the scanner has work
	running map[Object]*attempt
	queue   []Object // due for an automatic scan
	results chan *attempt
	workers sync.WaitGroup
}

// entry is what the loop remembers of an object. Its inventory is only on the disk.
type entry struct {
	record
	index    uint64 // of the state in which the recorded scan began
	pending  bool   // the record has not been reported yet
	held     bool   // the cluster's summary has named this node
	failures int
	dueAt    time.Time // of the next automatic scan
	triedRun time.Time // start of the VM at the last attempt

	summary     *api.VulnSummary
	matchedWith string // see matchInputs
	needsReboot bool
}

// NewScanner returns a Scanner. It starts nothing.
func NewScanner(config Config) *Scanner {
	return &Scanner{config: config, store: store(config.Dir), queries: make(chan struct{}, queriesMax),
		requests: requests{byToken: map[string]*request{}, added: make(chan struct{}, 1)},
		running:  map[Object]*attempt{}, results: make(chan *attempt)}
}

// Run scans, matches and reports until ctx ends.
func (s *Scanner) Run(ctx context.Context) error {
	defer s.workers.Wait()
	panics.Retry(ctx, func() { s.keepScanning(ctx) })
	return nil
}

func (s *Scanner) keepScanning(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		view := s.config.State.Read()
		waiting := s.requests.waiting()
		if len(waiting) == 0 && s.isIdle(view) {
			s.awaitWork(ctx, view)
			continue
		}
		err := s.pass(ctx, waiting)
		if err == nil || ctx.Err() != nil {
			failures = 0
			s.awaitChange(ctx, view)
			continue
		}
		failures++
		s.config.Logger.Warn("cannot update vulnerability scores", "error", err)
		s.gather(ctx, passRetry.Delay(failures))
	}
}

func (s *Scanner) isIdle(view *fsm.View) bool {
	return len(s.entries)+len(s.running) == 0 && !hasFeed(view) && first(fsm.VulnSummaries.By(view, "node", s.config.Node)) == nil
}

func (s *Scanner) awaitWork(ctx context.Context, view *fsm.View) {
	select {
	case <-ctx.Done():
	case <-s.requests.added:
	case <-fsm.VulnFeeds.Watch(view):
	case <-fsm.VulnSummaries.Watch(view):
	}
}

func (s *Scanner) awaitChange(ctx context.Context, view *fsm.View) {
	select {
	case <-ctx.Done():
	case <-s.requests.added:
		return
	case a := <-s.results:
		if s.receive(ctx, a) {
			return
		}
	// A new exception may leave a summary too short for an exact score, so it does not wait.
	case <-fsm.VulnConfigs.Watch(view):
		return
	case <-fsm.ComplianceRules.Watch(view):
		return
	case <-fsm.VulnFeeds.Watch(view):
	case <-fsm.Tenants.Watch(view):
	case <-fsm.Instances.Watch(view):
	case <-fsm.Replicas.Watch(view):
	case <-fsm.Images.Watch(view):
	case <-fsm.Nodes.Watch(view):
	case <-fsm.VulnSummaries.Watch(view):
	case <-time.After(s.untilDue(view)):
	}
	s.gather(ctx, settleTime)
}

// untilDue is the time until the next automatic scan.
func (s *Scanner) untilDue(view *fsm.View) time.Duration {
	now := s.config.Now()
	if len(s.due(view)) > 0 {
		return blockedPause
	}
	pause := pauseMax
	for _, e := range s.entries {
		if left := e.nextScan().Sub(now); left > 0 {
			pause = min(pause, left)
		}
	}
	return pause
}

// gather receives results for a while, or until a user waits for the next pass.
func (s *Scanner) gather(ctx context.Context, d time.Duration) {
	end := time.After(d)
	for {
		select {
		case <-ctx.Done():
			return
		case <-end:
			return
		case <-s.requests.added:
			return
		case a := <-s.results:
			if s.receive(ctx, a) {
				return
			}
		}
	}
}

// pass starts the scans that are due, and reports what has changed.
func (s *Scanner) pass(ctx context.Context, waiting []*request) error {
	if err := s.load(ctx); err != nil {
		for _, r := range waiting {
			s.requests.finish(r, err)
		}
		return err
	}
	view := s.config.State.Read()
	s.forgetObsolete(view)
	s.adoptHeld(view)
	s.startRequested(ctx, view, waiting)
	s.queue = s.due(view)
	s.startQueued(ctx, view)
	err := s.publish(ctx, view)
	for _, r := range waiting {
		s.answer(r, err)
	}
	return err
}

func (s *Scanner) answer(r *request, err error) {
	switch {
	case r.isRefresh():
		r.matched.Store(err == nil)
		if err != nil || len(s.running) == 0 {
			s.requests.finish(r, err)
		}
	case r.scanned && s.entries[r.object].pending:
		s.requests.finish(r, err)
	case r.scanned:
		s.requests.finish(r, nil)
	}
}

// load runs once. An outdated replica would make it delete inventories that are still needed.
func (s *Scanner) load(ctx context.Context) error {
	if s.entries != nil {
		return nil
	}
	if err := s.config.CatchUp(ctx); err != nil {
		return err
	}
	s.entries = map[Object]*entry{}
	s.adoptHeld(s.config.State.Read())
	if err := s.store.keepOnly(slices.Collect(maps.Keys(s.entries))); err != nil {
		s.config.Logger.Warn("cannot delete old inventories", "error", err)
	}
	return nil
}

// adoptHeld adds the objects whose summary names this node.
func (s *Scanner) adoptHeld(view *fsm.View) {
	for summary := range fsm.VulnSummaries.By(view, "node", s.config.Node) {
		o := Object{Kind: summary.Kind, ID: summary.ObjectID}
		if s.entries[o] != nil || o.summary(view) == nil {
			continue
		}
		scan, err := s.store.read(o)
		if err != nil || scan.Basis != summary.Basis {
			scan.record = record{Basis: summary.Basis, Problem: inventoryLost}
		}
		e := &entry{record: scan.record, held: true, triedRun: scan.StartedAt}
		if o.Kind == api.KindVM && e.Problem == "" { // the host is due now, because it may have booted another kernel
			e.dueAt = e.ScannedAt.Add(scanInterval)
		}
		s.entries[o] = e
	}
}

func (s *Scanner) forgetObsolete(view *fsm.View) {
	for o, e := range s.entries {
		if !s.isObsolete(view, o, e) {
			continue
		}
		delete(s.entries, o)
		if err := s.store.remove(o); err != nil {
			s.config.Logger.Warn("cannot delete an old inventory", "error", err)
		}
	}
	for o, a := range s.running {
		if basis, exists := fsm.VulnBasis(view, o.Kind, o.ID); !exists || basis != a.basis {
			a.cancel()
		}
	}
}

// isObsolete reports whether the object was deleted, replaced or rolled back, or another node has taken it over.
func (s *Scanner) isObsolete(view *fsm.View, o Object, e *entry) bool {
	switch {
	case !fsm.MayReportVuln(view, &api.VulnSummary{Kind: o.Kind, ObjectID: o.ID, Node: s.config.Node, Basis: e.Basis}):
		return true
	case e.pending:
		return o.rolledBackSince(view, e.index)
	case e.held:
		stored := o.summary(view)
		return stored == nil || stored.Node != s.config.Node
	}
	return o.scanner(view) != s.config.Node
}
