package agent_test

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestPoolsRememberTheLastHour: a pool fills up over two hours, by the agent's clock.
func TestPoolsRememberTheLastHour(t *testing.T) {
	t.Parallel()
	var used, passed atomic.Int64
	began := time.Now()
	h := one(t, func(h *host) {
		filling(&used)(h)
		before := h.change
		h.change = func(c *agent.Config) {
			before(c)
			c.Clock = func() time.Time { return began.Add(time.Duration(passed.Load()) * time.Minute) }
		}
	})
	hour := api.StatsQuery{Window: time.Hour, Step: time.Minute}
	const minutes, between = 120, 4
	for minute := int64(0); minute < minutes; minute += between {
		used.Store(minute / 2)
		passed.Store(minute)
		await(t, "a reading", func() bool {
			u := h.agent.PoolStats("local", hour)["local"]
			return u.At.Equal(began.Add(time.Duration(minute) * time.Minute).UTC().Truncate(time.Second))
		})
	}
	u := h.agent.PoolStats("", hour)["local"]
	if u.Node != "node1" || u.TotalBytes != 100*api.GiB || u.FreeBytes != 42*api.GiB || u.UsedBytes != 58*api.GiB || len(u.Points) != 60/between {
		t.Fatalf("got %d points of %+v", len(u.Points), u)
	}
	if first, last := u.Points[0], u.Points[len(u.Points)-1]; first.UsedBytes != 30*api.GiB || last.UsedBytes != 58*api.GiB || last.TotalBytes != 100*api.GiB || last.FreeBytes != 42*api.GiB || !first.At.Before(last.At) {
		t.Errorf("from %+v to %+v", first, last)
	}
	if other := h.agent.PoolStats("other", hour); len(other) != 0 {
		t.Errorf("got %+v of a pool that is not there", other)
	}
}

// TestPoolOfAnOldNameHasNoPast: it may lie elsewhere.
func TestPoolOfAnOldNameHasNoPast(t *testing.T) {
	t.Parallel()
	var used atomic.Int64
	h := one(t, filling(&used))
	pool := api.Pool{Meta: api.Meta{Name: "fast"}, Driver: api.PoolDir, Path: filepath.Join(t.TempDir(), "fast")}
	seen := func() bool { return h.agent.PoolStats("fast", api.StatsQuery{})["fast"].Node != "" }
	put(h, fsm.Pools.Put, pool)
	await(t, "a reading", seen)
	h.log.must(t, fsm.Pools.Delete("", "fast", fsm.Pools.Get(h.log.f.Read(), "fast").Modified))
	if seen() {
		t.Error("a pool that was deleted is still told of")
	}
	used.Store(50)
	put(h, fsm.Pools.Put, pool)
	await(t, "a reading of the new one", seen)
	for _, p := range h.agent.PoolStats("fast", api.StatsQuery{Window: time.Hour, Step: time.Minute})["fast"].Points {
		if p.UsedBytes != 50*api.GiB {
			t.Errorf("it remembers %+v", p)
		}
	}
}

func TestPoolsAreReadAsOftenAsGuestsWhileSomebodyLooks(t *testing.T) {
	t.Parallel()
	var used atomic.Int64
	h := one(t, filling(&used), func(h *host) { h.timings.Measure, h.timings.Sample = time.Hour, 20*time.Millisecond })
	for gib := range int64(5) {
		used.Store(gib)
		await(t, "a new reading", func() bool { return h.agent.PoolStats("", api.StatsQuery{})["local"].UsedBytes == gib*api.GiB })
	}
}
