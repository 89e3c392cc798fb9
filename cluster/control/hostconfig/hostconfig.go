// Package hostconfig is the leader's loop that moves the rollouts of host configurations on. Apply decides each step.
package hostconfig

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

const (
	interval   = 5 * time.Second // for the deadline of an unreachable node
	retryPause = time.Second
)

// New returns the service of the node with that name.
func New(node string) control.Service {
	return control.Service{Run: func(ctx context.Context, l control.Leader) error {
		for ctx.Err() == nil {
			view := l.State().Read()
			if fsm.HostRollouts.Len(view) == 0 {
				l.Wait(ctx, -1, fsm.HostRollouts.Watch(view))
				continue
			}
			if !step(ctx, l, node) {
				l.Wait(ctx, retryPause, nil)
			}
			select {
			case <-ctx.Done():
			case <-time.After(interval):
			case <-fsm.HostConfigs.Watch(view):
			case <-fsm.HostRollouts.Watch(view):
			case <-fsm.HostStates.Watch(view):
			case <-fsm.Nodes.Watch(view):
			}
		}
		return nil
	}}
}

// step proposes the steps that are due, and reports whether all were accepted.
func step(ctx context.Context, l control.Leader, node string) (accepted bool) {
	accepted = true
	for rollout := range fsm.HostRollouts.All(l.State().Read()) {
		view := l.State().Read() // a step of one configuration can make the next one wait
		config := fsm.RolloutConfig(view, rollout.Name)
		if config == nil || !fsm.HostStepDue(view, config, node, l.Now(view)) {
			continue
		}
		_, err := l.Propose(ctx, fsm.StepHostConfig.Entry(fsm.HostStep{Config: config.Name, Leader: node}))
		if accepted = accepted && err == nil; err != nil && ctx.Err() == nil && api.CodeOf(err) != api.CodeConflict {
			l.Log().Warn("a rollout did not advance", "host_config", config.Name, "error", err)
		}
	}
	return accepted
}
