package daemon_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// serviceOf calls one function from each of its parts.
func serviceOf(run func() error) daemon.Service {
	handle := func(context.Context, agent.Task) error { return run() }
	return daemon.Service{
		Loops: []daemon.Loop{func(context.Context) error { return run() }},
		Leader: control.Service{
			Run:       func(context.Context, control.Leader) error { return run() },
			Tasks:     map[string]control.Doer{"x": func(context.Context, *api.Task, func(int, string)) error { return run() }},
			CheckTask: func(*fsm.View, *api.Task) error { return run() },
		},
		Agent: agent.Service{
			Run:       func(context.Context, agent.Node) error { return run() },
			Tasks:     map[string]agent.Handler{"x": handle},
			LongTasks: map[string]agent.Handler{"x": handle},
		},
		Collectors: []prometheus.Collector{daemon.GaugeFunc(func(daemon.Gauges) { panic("bug") })},
	}
}

func TestEveryLoopOfAnOptionalServiceRestartsAfterAPanic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		starts := 0
		all := daemon.Services{serviceOf(func() error {
			starts++
			if starts%2 == 1 {
				panic("bug")
			}
			return nil
		})}
		all.ContainPanics(panics.New(hclog.NewNullLogger()))
		ctx := t.Context()
		for i, err := range []error{all[0].Loops[0](ctx), all[0].Leader.Run(ctx, control.Leader{}), all[0].Agent.Run(ctx, agent.Node{})} {
			if err != nil || starts != 6 {
				t.Errorf("loop %d: got %v, and %d starts in all", i, err, starts)
			}
		}
	})
}

func TestAPanicFailsATaskUnlessItsServiceFences(t *testing.T) {
	t.Parallel()
	bug := func() error { panic("bug") }
	all := daemon.Services{serviceOf(bug), serviceOf(bug)}
	all[1].Fencing = true
	monitor := panics.New(hclog.NewNullLogger())
	all.ContainPanics(monitor)
	ctx := t.Context()
	s := all[0]
	s.Collectors[0].Collect(nil)
	for i, err := range []error{s.Leader.Tasks["x"](ctx, nil, nil), s.Leader.CheckTask(nil, nil), s.Agent.Tasks["x"](ctx, agent.Task{}),
		s.Agent.LongTasks["x"](ctx, agent.Task{})} {
		if api.CodeOf(err) != api.CodeInternal {
			t.Errorf("handler %d: got %v", i, err)
		}
	}
	defer func() {
		if recover() == nil || monitor.Report().Count != 5 {
			t.Errorf("got %+v", monitor.Report())
		}
	}()
	t.Errorf("a fencing task returned %v", all[1].Agent.Tasks["x"](ctx, agent.Task{}))
}
