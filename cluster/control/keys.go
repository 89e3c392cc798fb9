package control

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Times of the loop over API keys.
const (
	keysPause   = time.Minute
	keysTimeout = 20 * time.Second // for one key
)

// Renewer makes the entry that gives an API key a new secret, puts the key into
// the secret that it names, and lets the former one work on for the overlap.
type Renewer func(ctx context.Context, key *api.APIKey, now time.Time, overlap time.Duration) (fsm.Entry, error)

// runKeys gives new secrets in time to the keys that get them by themselves.
func (c *Control) runKeys(ctx context.Context) error {
	for {
		view := c.cluster.State().Read()
		changed := fsm.APIKeys.Watch(view)
		away := map[string]bool{} // stores that fail in this round
		for k := range fsm.APIKeys.Ordered(view, "into") {
			_, at, _ := k.Outside()
			if now := c.now(view); k.Due(now) && ctx.Err() == nil && !away[at.Store] {
				code := c.renewKey(ctx, k, now)
				if code == "" {
					continue
				}
				changed = nil // by what was tried, perhaps: it is tried again later
				away[at.Store] = at.Store != "" && code == api.CodeUnavailable
			}
		}
		if !wait(ctx, keysPause, changed) {
			return nil
		}
	}
}

// renewKey gives one key a new secret, and returns what kind of failure kept it from it.
func (c *Control) renewKey(ctx context.Context, k *api.APIKey, now time.Time) api.Code {
	within, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	var err error
	if _, _, stored := k.Outside(); !stored && c.renewer != nil {
		err = c.deliverKey(within, k, now)
	} else if stored && c.keyStores != nil {
		err = c.putKey(within, k, now)
	}
	if within.Err() != nil && ctx.Err() == nil && err != nil {
		err = api.Errorf(api.CodeUnavailable, "timed out after %v", keysTimeout)
	}
	switch {
	case err == nil:
		c.log.Info("rotated API key", "key", k.Name, "into", k.Into)
	case api.CodeOf(err) == api.CodeConflict: // somebody else was first
	case ctx.Err() == nil:
		c.log.Warn("cannot rotate API key yet", "key", k.Name, "into", k.Into, "expires", k.Expires, "error", err)
		return api.CodeOf(err)
	}
	return ""
}

func (c *Control) deliverKey(ctx context.Context, k *api.APIKey, now time.Time) error {
	overlap := min(api.KeyOverlap, k.Life/2)
	if k.Delivered.IsZero() {
		overlap = 0 // nobody has the first one
	}
	e, err := c.renewer(ctx, k, now, overlap)
	if err == nil {
		_, err = c.propose(ctx, e)
	}
	return err
}
