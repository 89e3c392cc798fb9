package alert

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// quorumAlert is the name of the one alert that is not stored. It is the same on every voter, so that receivers can merge their reports.
const quorumAlert = "quorum-lost"

// QuorumWatch reports from one voter that the cluster has no leader. Nothing can be committed then, so it keeps the alert in memory.
type QuorumWatch struct {
	Node   string
	outbox Outbox

	mu    sync.Mutex // guards below
	since time.Time  // without a leader; zero: there is one
	alert *api.Alert
}

// NewQuorumWatch returns the watch of a node.
func NewQuorumWatch(c Config, node string) *QuorumWatch {
	w := &QuorumWatch{Node: node}
	w.outbox.Config, w.outbox.Record = c, w.record
	return w
}

// Run watches until ctx ends. leaderless reports whether this node votes and knows no leader.
func (w *QuorumWatch) Run(ctx context.Context, leaderless func() bool) error {
	defer w.Wait()
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case now := <-ticker.C:
			w.Check(ctx, now, leaderless())
		}
	}
}

// Wait returns when all messages under way have ended.
func (w *QuorumWatch) Wait() { w.outbox.Wait() }

// Check updates the alert and starts sending what is due.
func (w *QuorumWatch) Check(ctx context.Context, now time.Time, leaderless bool) {
	view := w.outbox.State.Read()
	w.mu.Lock()
	defer w.mu.Unlock()
	firing := w.alert != nil && w.alert.State == api.AlertFiring
	switch {
	case !leaderless && firing:
		a := *w.alert
		a.State, a.ResolvedAt, a.Muted = api.AlertResolved, now, fsm.AlertMutedBy(view, &a, now) != ""
		w.alert, w.since = &a, time.Time{}
	case !leaderless:
		w.since = time.Time{}
	case w.since.IsZero():
		w.since = now
	case !firing:
		w.fire(view, now)
	}
	if w.alert != nil && w.alert.State == api.AlertResolved && now.Sub(w.alert.ResolvedAt) > time.Hour {
		w.alert = nil
	}
	if w.alert != nil {
		w.outbox.Round(ctx, now, func(*fsm.View) []*api.Alert { return []*api.Alert{w.alert} })
	}
}

func (w *QuorumWatch) fire(view *fsm.View, now time.Time) {
	for _, rule := range fsm.AllAlertRules(view) {
		if rule.Event == api.EventQuorumLost && !rule.Disabled && now.Sub(w.since) >= rule.For {
			labels := map[string]string{}
			maps.Copy(labels, rule.Labels)
			maps.Copy(labels, ruleLabels(rule))
			w.alert = &api.Alert{Meta: api.Meta{Name: quorumAlert, Labels: labels, Created: view.Index() + 1}, Rule: rule.Name,
				Severity: rule.Level(), State: api.AlertFiring, StartedAt: now,
				Summary: "node " + w.Node + " has had no leader since " + timeText(w.since) + ": quorum is lost, or the node is cut off"}
			return
		}
	}
}

func (w *QuorumWatch) record(_ context.Context, d fsm.Delivery) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.alert == nil || d.Route == "" {
		return nil
	}
	a, state := *w.alert, map[bool]string{true: api.AlertFiring, false: api.AlertResolved}[len(d.Firing) > 0]
	a.Deliveries = append(slices.DeleteFunc(slices.Clone(a.Deliveries), func(o api.AlertDelivery) bool {
		return o.Route == d.Route && o.Step == d.Step && o.Receiver == d.Receiver
	}), api.AlertDelivery{Route: d.Route, Step: d.Step, Receiver: d.Receiver, State: state, At: time.Now()})
	if state == api.AlertFiring || a.State == api.AlertResolved { // otherwise it is about the outage before
		w.alert = &a
	}
	return nil
}
