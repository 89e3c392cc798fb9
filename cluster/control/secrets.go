package control

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Secrets are the keys of the cluster itself: of its CA, and of gossip.
type Secrets interface {
	// RotationDue reports whether a node that left may know them.
	RotationDue() bool
	// RotateSecrets makes new ones. What gossip encrypts with stays the same.
	RotateSecrets(ctx context.Context) error
	// Unpromoted is the revision of the gossip keys while the newest is not in
	// use, else 0.
	Unpromoted() uint64
	// PromoteGossipKey begins to use the newest, and drops the former.
	PromoteGossipKey(ctx context.Context) error
	// ResealSecrets puts values of secrets that an older key seals under the
	// newest, and reports how many there were; a few in a call.
	ResealSecrets(ctx context.Context) (int, error)
}

// Times of the loop over the secrets.
const (
	secretsPause   = 5 * time.Second
	secretsTimeout = 20 * time.Second // of one rotation
	promoteAfter   = time.Minute      // for every node to learn a new gossip key
	awayAfter      = 10 * time.Second // without a renewal, after which an agent may not be learning keys
)

// runSecrets changes the secrets when somebody left who may know them.
func (c *Control) runSecrets(ctx context.Context) error {
	revision, since := uint64(0), time.Duration(0) // of gossip keys that are not in use
	awaited := ""
	for wait(ctx, secretsPause, nil) {
		if c.secrets.RotationDue() {
			c.changeSecrets(ctx, "cannot rotate cluster secrets", c.secrets.RotateSecrets)
		}
		c.changeSecrets(ctx, "cannot reseal secrets", func(ctx context.Context) error {
			n, err := c.secrets.ResealSecrets(ctx)
			if n > 0 {
				c.log.Info("resealed secrets", "secrets", n)
			}
			return err
		})
		now, have := c.clock.Elapsed(), c.secrets.Unpromoted()
		away := ""
		if have != 0 {
			away = c.supervisorWithoutAgent()
		}
		if away != "" && away != awaited {
			c.log.Warn("keeping the former gossip key until this node is back, confirmed off or removed", "node", away)
		}
		awaited = away
		if have != revision || away != "" {
			revision, since = have, now
		}
		if have != 0 && now-since >= promoteAfter {
			c.changeSecrets(ctx, "cannot promote gossip key", c.secrets.PromoteGossipKey)
		}
	}
	return nil
}

// supervisorWithoutAgent names a node that may be on and take part in peer leases, while its agent is not there to give it a new
// key. Without the former key, it would lose its lease, and confirm-off would not hear it.
func (c *Control) supervisorWithoutAgent() string {
	view := c.cluster.State().Read()
	for n := range fsm.Nodes.All(view) {
		if n.PeerLease.Port == 0 || n.ConfirmedOff {
			continue
		}
		if lease := fsm.Leases.Get(view, n.Name); n.Lease != api.NodeLive || lease == nil || c.stamps.Age(lease) > awayAfter {
			return n.Name
		}
	}
	return ""
}

func (c *Control) changeSecrets(ctx context.Context, failed string, change func(context.Context) error) {
	call, cancel := context.WithTimeout(ctx, secretsTimeout)
	defer cancel()
	if err := change(call); err != nil && ctx.Err() == nil {
		c.log.Warn(failed, "error", err)
	}
}
