package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteReserves warns of a reserve that leaves a pool no room for any volume.
func noteReserves(plan *service.Plan) {
	for _, c := range plan.Changes {
		was := fsm.Pools.Get(plan.Before, c.Key)
		pool := fsm.Pools.Get(plan.After, c.Key)
		if c.Kind != api.KindPool || was == nil || pool == nil || pool.ReserveBytes <= was.ReserveBytes {
			continue
		}
		var nodes []string
		for node := range fsm.Nodes.All(plan.After) {
			for _, status := range node.Pools {
				if status.Pool == pool.Name && status.TotalBytes > 0 && status.FreeBytes <= pool.ReserveBytes {
					nodes = append(nodes, node.Name)
				}
			}
		}
		if len(nodes) > 0 {
			plan.Add(plannote.Warning("pool_full", "pool %s has less free space than its reserve on %s, so it takes no new volume "+
				"there", pool.Name, service.FirstOf(nodes)).On(c.Kind, c.Key))
		}
	}
}
