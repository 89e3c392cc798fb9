package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// fenceAskTimeout ends a request to a host that was reset, and that therefore never closes the connection.
const fenceAskTimeout = 10 * time.Second

func (s *selftest) testFence(ctx context.Context) error {
	var action *api.Action
	send := func(o ...client.Option) (err error) {
		action, err = s.c.TestFence(ctx, s.fence, o...)
		return err
	}
	if !s.yes {
		if err := confirmPlanned(s.a, "reset node "+clean(s.fence)+"?", send); err != nil {
			return err
		}
	}
	if err := send(); err != nil {
		return err
	}
	task := action.Task
	s.a.notef("if this terminal is on that host, see the result later with: debvisor task show %s", task.Name)
	s.measure(ctx, "fence "+s.fence, func() (string, error) { return s.awaitFenceTest(ctx, task) })
	if ctx.Err() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fenceAskTimeout)
	defer cancel()
	s.measure(ctx, "cleanup", func() (string, error) {
		_, err := s.c.CancelTask(ctx, task.Name)
		return "the test is canceled, but the host may already have been reset", err
	})
	return nil
}

// awaitFenceTest outlasts the reset of the node that the CLI is connected to.
func (s *selftest) awaitFenceTest(ctx context.Context, task *api.Task) (string, error) {
	err := retryFor(ctx, task.Deadline.Sub(task.CreatedAt), func() error {
		within, cancel := context.WithTimeout(ctx, fenceAskTimeout)
		defer cancel()
		ended, err := s.c.WaitTask(within, task.Name, func(*api.Task) {})
		if err == nil {
			task = ended
		}
		return err
	})
	switch {
	case err != nil:
		return "", fmt.Errorf("the result of task %s is unknown: %w", task.Name, err)
	case task.State == api.TaskDone:
		return task.Step, nil
	case task.Error != nil:
		return "", task.Error
	}
	return "", errors.New("the test was canceled")
}
