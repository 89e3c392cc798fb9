package control_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

// Ways in which a leader dies at a step.
const (
	diesBefore = "before it is done"
	diesAfter  = "after it was done"
	diesInAir  = "while it is on its way"
)

var errDead = errors.New("this leader is dead")

// outside is a store with one place, whose leader dies at a step.
type outside struct {
	t *testing.T
	c *cluster

	mu      sync.Mutex // guards the rest
	key     string     // in the store
	version uint64
	made    int
	step    int // until the leader dies; 0: it lives
	how     string
	dead    bool
	air     func() // a write that somebody sent who is dead
	late    int    // steps of others before it arrives
}

// take is one step of a leader.
func (o *outside) take(do func() error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dead {
		return errDead
	}
	if o.late--; o.air != nil && o.late < 0 {
		o.air()
		o.air = nil
	}
	if o.step--; o.step != 0 {
		err := do()
		o.works()
		return err
	}
	o.dead = true
	switch o.how {
	case diesAfter:
		_ = do()
		o.works()
	case diesInAir:
		o.air = func() { _ = do(); o.works() }
	}
	return errDead
}

// hashOf is what the cluster stores of a key.
func hashOf(key string) string { return strings.Repeat("0", 64-len(key)) + key }

// works checks that whoever fetches the key now is let in.
func (o *outside) works() {
	k := fsm.APIKeys.Get(o.c.f.Read(), "ci")
	if k == nil || o.key == "" || k.Delivered.IsZero() {
		return
	}
	hash := hashOf(o.key)
	if hash != k.Hash && hash != k.NextHash && (hash != k.PreviousHash || !k.PreviousExpires.After(time.Now())) {
		o.t.Errorf("the store holds key %s, which does not work: %+v", o.key, k)
	}
}

func (o *outside) Open(context.Context, *api.APIKey) (control.KeyPlace, error) { return o, nil }
func (o *outside) Close(context.Context)                                       {}

func (o *outside) New(string) (key, hash string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.made++
	key = fmt.Sprint(o.made + 100)
	return key, hashOf(key)
}

func (o *outside) Held(context.Context) (hash string, version uint64, err error) {
	err = o.take(func() error { hash, version = hashOf(o.key), o.version; return nil })
	return hash, version, err
}

func (o *outside) Put(_ context.Context, key string, version uint64) (uint64, error) {
	next := uint64(0)
	err := o.take(func() error {
		if version != o.version {
			return errors.New("another version is the newest")
		}
		if key != "" {
			o.key = key
		}
		o.version++
		next = o.version
		return nil
	})
	return next, err
}

// propose dies with entries about keys as well. To ask for a new one is no step of a leader.
func (o *outside) propose(e fsm.Entry) (lose bool, err error) {
	if !strings.HasPrefix(e.Op, "api_key.") || e.Op == fsm.RenewKey.Op() {
		return false, nil
	}
	done := false
	err = o.take(func() error { done = true; return nil })
	return !done, err
}

// TestAStoreOutsideAlwaysHoldsAKeyThatWorks: a leader dies at each step of each
// rotation, and what it has sent may arrive when another one is at work.
func TestAStoreOutsideAlwaysHoldsAKeyThatWorks(t *testing.T) {
	t.Parallel()
	for _, how := range []string{diesBefore, diesAfter, diesInAir} {
		for step := 1; step <= 4; step++ {
			for late := range 5 { // steps of the next leader before that arrives
				t.Run(fmt.Sprintf("step %d, %s, %d later", step, how, late), func(t *testing.T) {
					t.Parallel()
					synctest.Test(t, func(t *testing.T) { dieAt(t, step, how, late) })
				})
			}
		}
	}
}

// withKeyOutside is a cluster with a key that is to be in a store.
func withKeyOutside(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	c.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), Address: "127.0.0.1:7443"}))
	put, err := fsm.SecretStores.Put(&api.SecretStore{Meta: api.Meta{Name: "vault"}, Address: "https://vault.invalid", Auth: api.SecretStoreAuth{Method: api.StoreAuthToken, File: "token"}})
	if err != nil {
		t.Fatal(err)
	}
	c.do(put)
	c.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "ci", Hash: fmt.Sprintf("%064d", 7), Role: api.RoleViewer, Into: "default/vault/ops/ci#key", Expires: time.Now().Add(api.KeyLife)}))
	return c
}

// readOnly is a store whose policy lets nobody write.
type readOnly struct{ *outside }

func (r readOnly) Open(context.Context, *api.APIKey) (control.KeyPlace, error) { return r, nil }

func (r readOnly) Put(context.Context, string, uint64) (uint64, error) {
	return 0, api.Errorf(api.CodeForbidden, "may not write there")
}

// TestAStoreThatTakesNoKeyIsAskedOnceAMinute: each try changes the log, which wakes the
// loop that tries.
func TestAStoreThatTakesNoKeyIsAskedOnceAMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := withKeyOutside(t)
		o := &outside{t: t, c: c}
		defer lead(t, c, newControl(t, c, func(conf *control.Config) { conf.KeyStores = readOnly{o} }), 2).stop()
		pass(5 * time.Minute)
		if o.mu.Lock(); o.made == 0 || o.made > 6 {
			t.Errorf("%d keys were made in five minutes", o.made)
		}
		o.mu.Unlock()
	})
}

func dieAt(t *testing.T, step int, how string, late int) {
	c := withKeyOutside(t)
	key := func() *api.APIKey { return fsm.APIKeys.Get(c.f.Read(), "ci") }
	o := &outside{t: t, c: c}
	c.setIntercept(o.propose)
	leads := func(term uint64) func() {
		return lead(t, c, newControl(t, c, func(conf *control.Config) { conf.KeyStores = o }), term).stop
	}
	stop := leads(2)
	defer stop()
	pass(2 * time.Minute)
	if key().Delivered.IsZero() || o.key == "" {
		t.Fatalf("the first key is not there: %+v", key())
	}
	first := o.key
	o.mu.Lock()
	o.step, o.how = step, how
	o.mu.Unlock()
	c.do(fsm.RenewKey.Entry(fsm.KeyRenew{Name: "ci", Overlap: int64(api.KeyOverlap)}))
	pass(2 * time.Minute)
	stop()
	o.mu.Lock()
	if !o.dead {
		t.Errorf("the leader lives: there is no step %d", step)
	}
	o.dead, o.late = false, late
	o.mu.Unlock()
	defer leads(3)()
	pass(5 * time.Minute)
	if k := key(); k.Wanted || k.NextHash != "" || o.key == first || k.Hash != hashOf(o.key) || k.PreviousHash != hashOf(first) {
		t.Errorf("the store holds %s, before it was %s; the key is %+v", o.key, first, k)
	}
}
