package daemon

import (
	"encoding/json"
	"maps"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
)

func TestFailoversAndMigrationsAreCountedOnceAndDrillsNever(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	m := newMoveMetrics(nil, start)
	record := func(at time.Time, before, after api.Instance) {
		b, _ := json.Marshal(before)
		a, _ := json.Marshal(after)
		raw, _ := json.Marshal(api.Record{Time: at, Changes: []api.Change{{Kind: api.KindInstance, Before: b, After: a}}})
		m.count(raw)
	}
	onA, onB, lost := api.Instance{Owner: "a"}, api.Instance{Owner: "b"}, api.Instance{Recovery: &api.Recovery{From: "a"}}
	moving := api.Instance{Owner: "a", Migration: &api.Migration{To: "b"}}
	for _, step := range [][2]api.Instance{{{}, onA}, {onA, lost}, {lost, lost}, {lost, onB}, {onA, moving}, {moving, moving}, {moving, onB},
		{moving, onA}, {{Recovery: lost.Recovery, Drill: &api.Drill{}}, onB}} {
		record(start, step[0], step[1])
		record(start.Add(-time.Hour), step[0], step[1]) // replayed at the start of the node
	}
	registry, got := prometheus.NewRegistry(), map[string]float64{}
	registry.MustRegister(m.failovers, m.migrations)
	families, _ := registry.Gather()
	for _, f := range families {
		for _, series := range f.GetMetric() {
			name := f.GetName()
			for _, label := range series.GetLabel() {
				name = label.GetValue()
			}
			got[name] = series.GetCounter().GetValue()
		}
	}
	if !maps.Equal(got, map[string]float64{"debvisor_failovers_total": 1, "done": 1, "aborted": 1}) {
		t.Errorf("counted %v", got)
	}
}
