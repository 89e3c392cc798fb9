// Package board carries out the tasks that ask the management board (BMC) of another node.
package board

import (
	"context"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/agent/internal/bmc"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Config is what the service is made of.
type Config struct {
	// Open connects to a board for a task. Only that task entitles this node to the board's password.
	Open func(task *api.Task, row *api.Board) (plugins.Board, error)
}

// New returns the service.
func New(c Config) agent.Service {
	power := bmc.Power{Open: c.Open, Retried: agent.MayPass}
	handle := func(ctx context.Context, t agent.Task) error { return power.Run(ctx, t) }
	return agent.Service{Tasks: map[string]agent.Handler{api.TaskPower: handle}}
}
