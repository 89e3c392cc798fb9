package health

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// measurement is a pool as one node last reported it.
type measurement struct {
	node string
	api.PoolStatus
	usable bool // the node is reachable, and can use the pool
}

func judgePools(r *service.Report) {
	measured := map[string][]measurement{}
	for node := range fsm.Nodes.All(r.View) {
		for _, s := range node.Pools {
			measured[s.Pool] = append(measured[s.Pool], measurement{node.Name, s, r.Reachable(node.Name) && s.Reason == ""})
		}
	}
	for pool := range fsm.Pools.All(r.View) {
		all := measured[pool.Name]
		if len(all) == 0 {
			r.Check(&pool.Meta, api.EventPoolUnavailable).Unknown("no node has reported on pool %s", pool.Name)
			continue
		}
		fullest := all[0]
		for _, m := range all {
			judgeAccess(r, pool, m)
			if !pool.SeenByAll() {
				judgeSpace(r, pool, m)
			}
			if m.usable && (!fullest.usable || m.UsedPercent() > fullest.UsedPercent()) {
				fullest = m
			}
		}
		if pool.SeenByAll() {
			judgeSpace(r, pool, fullest)
		}
	}
}

func judgeAccess(r *service.Report, pool *api.Pool, m measurement) {
	c := r.Check(&pool.Meta, api.EventPoolUnavailable).With("node", m.node)
	switch {
	case !r.Reachable(m.node):
		c.Unreported(m.node)
	case m.Reason != "":
		c.Fail("pool %s on %s is unavailable: %s", pool.Name, m.node, m.Reason).See("pool show %s", pool.Name)
		c.Manually("Repair the storage of the pool, and its mount or device on %s.", m.node)
	default:
		c.OK("pool %s on %s is available", pool.Name, m.node)
	}
}

// purgesSoon lets the alert precede an early purge of the trash, whatever the pool's reserve and pool_full_percent are.
func purgesSoon(view *fsm.View, pool *api.Pool, m measurement) bool {
	const marginPercent = 5
	margin := m.TotalBytes / api.PercentMax * marginPercent
	return m.TotalBytes > 0 && m.FreeBytes < fsm.TrashHeadroom(pool, m.TotalBytes)+margin && fsm.TrashBytes(view, pool, m.node) > 0
}

func judgeSpace(r *service.Report, pool *api.Pool, m measurement) {
	judge := func(code string, limit int) *service.Condition {
		c := r.Check(&pool.Meta, code).See("pool stats %s", pool.Name)
		name := pool.Name
		if !pool.SeenByAll() {
			c.With("node", m.node)
			name += service.OnNode(m.node)
		}
		switch {
		case !r.Reachable(m.node):
			return c.Unreported(m.node)
		case !m.usable:
			return c.Unknown("pool %s cannot be measured", name).Because(api.KindPool, pool.Name)
		case code == api.EventPoolFull && purgesSoon(r.View, pool, m):
			c.Manually("Add space to the pool, or restore what you still need from the trash and purge the rest.")
			return c.Fail("pool %s is %d%% full, and purges its trash when less than %s are free", name, m.UsedPercent(),
				api.FormatSize(fsm.TrashHeadroom(pool, m.TotalBytes)))
		case r.Reached(c, m.UsedPercent(), limit):
			c.Manually("Add space to the pool, move volumes to another one, or delete snapshots and images that you no longer need.")
			return c.Fail("pool %s is %d%% full", name, m.UsedPercent())
		}
		return c.OK("pool %s is %d%% full", name, m.UsedPercent())
	}
	settings := fsm.Settings(r.View)
	full := judge(api.EventPoolFull, settings.PoolFullPercent)
	filling := judge(api.EventPoolFilling, settings.PoolWarnPercent)
	if full.State == api.ConditionFailing {
		full.Reason += "; guests pause when no space is left"
		filling.Because(api.KindPool, pool.Name)
	}
}
