package control

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/fsm"
)

const handOverPause = time.Second

// runHandOvers passes the unfinished work of fenced nodes in shared pools to other nodes.
func (c *Control) runHandOvers(ctx context.Context) error {
	for {
		advanced := c.cluster.State().Advanced()
		view := c.cluster.State().Read()
		accepted := true
		for node := range fsm.Nodes.All(view) {
			if len(fsm.AbandonedReplicas(view, node.Name)) == 0 {
				continue
			}
			if _, err := c.propose(ctx, fsm.HandOverReplicas.Entry(fsm.HandOver{Node: node.Name})); err != nil && ctx.Err() == nil {
				c.log.Warn("cannot hand over the disk work of a fenced node", "node", node.Name, "error", err)
				accepted = false
			}
		}
		if !waitForNews(ctx, accepted, -1, advanced) || !wait(ctx, handOverPause, nil) {
			return nil
		}
	}
}
