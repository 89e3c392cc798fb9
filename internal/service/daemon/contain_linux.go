package daemon

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
)

// ContainPanics makes the loops of all optional services restart after a panic, and their tasks and calls fail.
func (all Services) ContainPanics(m *panics.Monitor) {
	for i := range all {
		if !all[i].Fencing {
			all[i].contain(m)
		}
	}
}

func (s *Service) contain(m *panics.Monitor) {
	containLeader(m, &s.Leader)
	s.Agent.Run = contained(m, panics.Loop, s.Agent.Run)
	for _, tasks := range []map[string]agent.Handler{s.Agent.Tasks, s.Agent.LongTasks} {
		for verb, handle := range tasks {
			tasks[verb] = contained(m, panics.Call, handle)
		}
	}
	for i, loop := range s.Loops {
		s.Loops[i] = func(ctx context.Context) error { return panics.Loop(m.Watch(ctx), loop) }
	}
	for i, handler := range s.Calls {
		s.Calls[i] = handler.Contained(m)
	}
	for i, collector := range s.Collectors {
		s.Collectors[i] = containedCollector{collector, m}
	}
}

func containLeader(m *panics.Monitor, s *control.Service) {
	s.Run = contained(m, panics.Loop, s.Run)
	for verb, do := range s.Tasks {
		s.Tasks[verb] = func(ctx context.Context, task *api.Task, report func(int, string)) error {
			return panics.Call(m.Watch(ctx), func(ctx context.Context) error { return do(ctx, task, report) })
		}
	}
	if check := s.CheckTask; check != nil {
		s.CheckTask = func(view *fsm.View, task *api.Task) (err error) {
			defer panics.CatchError(m.Watch(context.Background()), &err)
			return check(view, task)
		}
	}
}

type work[T any] = func(context.Context, T) error

// contained runs a function through panics.Loop or panics.Call. nil stays nil.
func contained[T any](m *panics.Monitor, through work[Loop], run work[T]) work[T] {
	if run == nil {
		return nil
	}
	return func(ctx context.Context, argument T) error {
		return through(m.Watch(ctx), func(ctx context.Context) error { return run(ctx, argument) })
	}
}

// containedCollector keeps one collector from failing the whole scrape.
type containedCollector struct {
	prometheus.Collector
	monitor *panics.Monitor
}

// Collect implements prometheus.Collector.
func (c containedCollector) Collect(out chan<- prometheus.Metric) {
	defer panics.Catch(c.monitor.Watch(context.Background()))
	c.Collector.Collect(out)
}
