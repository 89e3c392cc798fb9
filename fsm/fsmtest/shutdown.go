package fsmtest

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// shutdownTask turns some force stops into shutdowns.
func (g *Generator) shutdownTask(in *fsm.TaskSubmit) {
	if in.Verb == api.TaskStop && g.view.ClusterVersion() >= fsm.VersionGuestSettings && g.chance(2) {
		in.Verb = api.TaskShutdown
		in.Args = raw(api.ShutdownOptions{Grace: pick(g, 0, time.Hour, -time.Second), NoForce: pick(g, nil, new(true), new(false))})
	}
}
