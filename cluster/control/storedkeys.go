package control

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// KeyStores are the stores outside of the cluster into which API keys are put.
type KeyStores interface {
	// Open signs in to the store that a key is put into.
	Open(ctx context.Context, key *api.APIKey) (KeyPlace, error)
	// New makes a new secret for a key: the key as programs send it, and what is
	// stored of it.
	New(name string) (key, hash string)
}

// KeyPlace is where one API key is put.
type KeyPlace interface {
	// Held is what the cluster would store of the key that is there; empty: there is
	// none. The version is that of all that is there, for Put.
	Held(ctx context.Context) (hash string, version uint64, err error)
	// Put puts a key there, or with an empty one puts again what is there. It fails
	// where another version is the newest, and returns the next one.
	Put(ctx context.Context, key string, version uint64) (next uint64, err error)
	// Close gives back what the store has granted.
	Close(ctx context.Context)
}

// putKey gives an API key a new secret and puts it into a store outside of the
// cluster. The new one works before it is written, so that the store holds
// one that works wherever this ends; whoever leads next finds out how far it came.
func (c *Control) putKey(ctx context.Context, k *api.APIKey, now time.Time) error {
	place, err := c.keyStores.Open(ctx, k)
	if err != nil {
		return err
	}
	defer place.Close(ctx)
	held, version, err := place.Held(ctx)
	if err != nil {
		return err
	}
	if k.NextHash == "" || held != k.NextHash {
		if k, err = c.putNext(ctx, place, k, version); err != nil {
			return err
		}
	}
	overlap := min(api.KeyOverlap, k.Life/2)
	switch {
	case k.Delivered.IsZero():
		overlap = 0 // nobody has the first one
	case k.Wanted:
		overlap = k.Overlap
	}
	_, err = c.propose(ctx, fsm.SettleKey.Entry(fsm.KeyRotate{Name: k.Name, Hash: k.NextHash, Expires: now.Add(k.Life).UTC().Truncate(time.Second), Overlap: int64(overlap), Revision: k.Modified}))
	return err
}

// putNext makes a new secret work, and then writes it. It returns the key as it is
// then.
func (c *Control) putNext(ctx context.Context, place KeyPlace, k *api.APIKey, version uint64) (*api.APIKey, error) {
	var err error
	if k.NextHash != "" && version > 0 {
		// Whoever led before may be about to write the one that ends here. Another
		// version in the store makes that come too late.
		if version, err = place.Put(ctx, "", version); err != nil {
			return nil, err
		}
	}
	key, hash := c.keyStores.New(k.Name)
	if _, err := c.propose(ctx, fsm.StageKey.Entry(fsm.KeyStage{Name: k.Name, Hash: hash, Revision: k.Modified})); err != nil {
		return nil, err
	}
	if k = fsm.APIKeys.Get(c.cluster.State().Read(), k.Name); k == nil || k.NextHash != hash {
		return nil, api.Errorf(api.CodeConflict, "was changed in the meantime")
	}
	_, err = place.Put(ctx, key, version)
	return k, err
}
