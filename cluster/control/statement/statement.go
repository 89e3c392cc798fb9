// Package statement is the leader's loop that closes metered months.
package statement

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/cluster/billing"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

const (
	interval   = time.Minute
	batchPause = 100 * time.Millisecond
)

// New returns the service.
func New() control.Service {
	return control.Service{Run: func(ctx context.Context, l control.Leader) error {
		for pause := interval; l.Wait(ctx, pause, nil); {
			batch, err := billing.NextBatch(l.State().Read())
			if pause = interval; batch != nil {
				if _, err = l.Propose(ctx, fsm.AddToStatement.Entry(*batch)); err == nil {
					pause = batchPause
				}
			}
			if err != nil && ctx.Err() == nil {
				l.Log().Warn("cannot close billing month", "error", err)
			}
		}
		return nil
	}}
}
