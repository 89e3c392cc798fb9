package agent_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// byTest marks the context of a test's own questions.
type byTest struct{}

// deadMount is storage of which one pool answers none of the test's questions, whatever becomes
// of their context.
type deadMount struct {
	plugins.Storage
	pool  string
	hangs chan struct{} // gets one for each question
	back  chan struct{} // closes when the pool answers again
	dead  *atomic.Bool  // to whoever measures it as well
}

// Status implements plugins.Storage.
func (d deadMount) Status(ctx context.Context, pool plugins.PoolSpec) (api.PoolStatus, error) {
	if pool.Name == d.pool && d.dead.Load() {
		<-d.back
	}
	return d.Storage.Status(ctx, pool)
}

// List implements plugins.Storage.
func (d deadMount) List(ctx context.Context, pool plugins.PoolSpec) ([]plugins.Stored, error) {
	if pool.Name == d.pool && ctx.Value(byTest{}) != nil {
		d.hangs <- struct{}{}
		select {
		case <-d.back:
		case <-time.After(time.Minute): // so that a failure ends
		}
	}
	return d.Storage.List(ctx, pool)
}

// onDeadMount is a host with the pool nfs, which answers no questions of the test.
func onDeadMount(t *testing.T) (h *host, dead deadMount) {
	t.Helper()
	dead = deadMount{pool: "nfs", hangs: make(chan struct{}, 100), back: make(chan struct{}), dead: &atomic.Bool{}}
	h = one(t, func(h *host) {
		h.timings.Measure, h.timings.Answer = 50*time.Millisecond, 500*time.Millisecond
		h.change = func(c *agent.Config) {
			dead.Storage = c.Storage[api.PoolDir]
			c.Storage[api.PoolDir] = dead
		}
	})
	put(h, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "nfs"}, Driver: api.PoolDir, Path: t.TempDir(), Shared: true})
	return h, dead
}

// TestWhoAsksAboutAGuestOnADeadMountIsNotHeldUp: the leader asks itself too, and has to end in
// time. Only some of the questions stay behind.
func TestWhoAsksAboutAGuestOnADeadMountIsNotHeldUp(t *testing.T) {
	t.Parallel()
	const behind = 8
	h, dead := onDeadMount(t)
	defer close(dead.back)
	web := vm("web")
	web.Disks[0].Pool = "nfs"
	id := h.run(web)
	here, _ := h.process()
	for n := range behind + 3 {
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), byTest{}, true))
		answer := make(chan error, 1)
		go func() {
			_, err := here.MoveFrom(ctx, id)
			answer <- err
		}()
		if n < behind {
			<-dead.hangs
		}
		cancel()
		if err := <-answer; api.CodeOf(err) != api.CodeUnavailable {
			t.Fatalf("question %d: got %v, want unavailable", n, err)
		}
	}
	if more := len(dead.hangs); more > 0 {
		t.Errorf("%d questions stay behind, want %d at most", behind+more, behind)
	}
}

// TestADeadMountKeepsNoGuestThatDoesNotUseIt: it is not even looked at.
func TestADeadMountKeepsNoGuestThatDoesNotUseIt(t *testing.T) {
	t.Parallel()
	h, dead := onDeadMount(t)
	defer close(dead.back)
	id := h.run(vm("web"))
	here, _ := h.process()
	ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), byTest{}, true), time.Minute)
	defer cancel()
	if says, err := here.MoveFrom(ctx, id); err != nil || len(says.Reasons) > 0 || len(dead.hangs) > 0 {
		t.Errorf("got %v, %v after %d questions to the dead mount", says.Reasons, err, len(dead.hangs))
	}
}

// TestADeadMountIsSaidAndHoldsUpNoReport: a node goes on to tell of everything else.
func TestADeadMountIsSaidAndHoldsUpNoReport(t *testing.T) {
	t.Parallel()
	h, dead := onDeadMount(t)
	reported := func(pool string, ok func(api.PoolStatus) bool) func(*fsm.View) bool {
		return func(v *fsm.View) bool {
			return slices.ContainsFunc(fsm.Nodes.Get(v, h.name).Pools, func(s api.PoolStatus) bool { return s.Pool == pool && ok(s) })
		}
	}
	measured := func(s api.PoolStatus) bool { return s.Reason == "" && s.TotalBytes > 0 }
	h.until("the pool is measured", reported(dead.pool, measured))
	dead.dead.Store(true)
	h.until("the node says that it is dead", reported(dead.pool, func(s api.PoolStatus) bool {
		return strings.Contains(s.Reason, "timed out")
	}))
	put(h, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "other"}, Driver: api.PoolDir, Path: t.TempDir()})
	h.until("a pool that has come since is measured", reported("other", measured))
	dead.dead.Store(false)
	close(dead.back)
	h.until("the pool is measured again", reported(dead.pool, measured))
}
