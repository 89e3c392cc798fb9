package agent

import (
	"maps"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// spaces are the courses of this node's pools. They are made of the readings that watch
// free space in any case: a storage is asked more often only while somebody looks. In memory only.
type spaces struct {
	mu sync.Mutex // guards of
	of map[string]*space
}

// space is how full a pool was, and is.
type space struct {
	made   uint64 // index at which the pool was: another one of its name has no past
	status api.PoolStatus
	at     time.Time // of status
	kept   time.Time // of the last point
	past   ring

	recorded bool // Readings has reported status
}

// take adds a reading of a pool. One that failed is the present, and no part of the past.
func (s *spaces) take(at time.Time, pool *api.Pool, status api.PoolStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[string]*space{}
	}
	one := s.of[pool.Name]
	if one == nil || one.made != pool.Created {
		one = &space{made: pool.Created}
		s.of[pool.Name] = one
	}
	one.status, one.at, one.recorded = status, at, false
	if status.Reason == "" && at.Sub(one.kept) >= api.StatsResolution {
		p := point{at: uint32(at.Unix())}
		p.values[valueTotal], p.values[valueUsed] = float32(status.TotalBytes), float32(max(0, status.TotalBytes-status.FreeBytes))
		one.past.add(p)
		one.kept = at
	}
	// What became of pools that are not here any more is out of the window by then.
	maps.DeleteFunc(s.of, func(_ string, o *space) bool { return at.Sub(o.at) > api.StatsWindow })
}

// PoolStats is the space of this node's pools by name, with the points of the query's
// window. pool names the only one that is wanted; empty: all. One that was not measured yet
// is not there. A reading that has grown old is taken anew for the next call.
func (a *Agent) PoolStats(pool string, q api.StatsQuery) map[string]api.PoolUsage {
	view, now := a.view(), a.config.Clock()
	ageMax := a.config.Timings.Sample * 3 / 4 // who asks as often as guests are read finds a new one each time
	a.spaces.mu.Lock()
	defer a.spaces.mu.Unlock()
	out := map[string]api.PoolUsage{}
	for name, one := range a.spaces.of {
		row := fsm.Pools.Get(view, name)
		if pool != "" && pool != name || row == nil || row.Created != one.made || !row.On(a.config.Name) {
			continue
		}
		if now.Sub(one.at) > ageMax {
			a.remeasure()
		}
		u := api.PoolUsage{Node: a.config.Name, At: one.at.UTC().Truncate(time.Second), TotalBytes: one.status.TotalBytes, FreeBytes: one.status.FreeBytes,
			UsedBytes: max(0, one.status.TotalBytes-one.status.FreeBytes), Reason: one.status.Reason}
		if q.Window > 0 {
			u.Points = []api.PoolSpace{}
			for _, p := range one.past.window(now, q) {
				u.Points = append(u.Points, p.space())
			}
		}
		out[name] = u
	}
	return out
}

func (p point) space() api.PoolSpace {
	total, used := int64(p.values[valueTotal]), int64(p.values[valueUsed])
	return api.PoolSpace{At: time.Unix(int64(p.at), 0).UTC(), TotalBytes: total, UsedBytes: used, FreeBytes: max(0, total-used)}
}
