package fsmtest

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func addSANEntries(m map[string]func(*Generator) fsm.Entry) {
	m[fsm.IdentifySAN.Op()] = onSAN(func(g *Generator, c fsm.SANCaller, _ *api.SANGroup) fsm.Entry {
		seen := api.SANIdentity{UUID: pick(g, "a", "a", "b", ""), Devices: map[string]string{g.name("pv", 2): g.name("naa.", 2)}}
		return fsm.IdentifySAN.Entry(fsm.SANSighting{SANCaller: c, Identity: seen})
	})
	m[fsm.LockSAN.Op()] = onSAN(func(g *Generator, c fsm.SANCaller, _ *api.SANGroup) fsm.Entry {
		purpose := pick(g, api.SANCreate, api.SANExtend, api.SANRemove, api.SANDiscard, api.SANTag, "other")
		return fsm.LockSAN.Entry(fsm.SANLockRequest{SANCaller: c, Purpose: purpose, Volume: g.sanVolume()})
	})
	m[fsm.UnlockSAN.Op()] = onSAN(func(g *Generator, c fsm.SANCaller, group *api.SANGroup) fsm.Entry {
		return fsm.UnlockSAN.Entry(fsm.SANUnlock{SANCaller: c, Grant: g.revision(group.Lock.Grant)})
	})
	m[fsm.HoldSAN.Op()] = onSAN(func(g *Generator, c fsm.SANCaller, _ *api.SANGroup) fsm.Entry {
		return fsm.HoldSAN.Entry(fsm.SANHoldRequest{SANCaller: c, Volume: g.sanVolume(), Incoming: g.chance(5)})
	})
	m[fsm.ReleaseSAN.Op()] = onSAN(func(g *Generator, c fsm.SANCaller, _ *api.SANGroup) fsm.Entry {
		in := fsm.SANRelease{SANCaller: c}
		for hold := range fsm.SANHolds.By(g.view, "node", c.Node) {
			in.Volume = hold.Volume
			in.Grant = g.revision(hold.Grant)
		}
		return fsm.ReleaseSAN.Entry(in)
	})
	m[fsm.ReportSAN.Op()] = onSAN(func(g *Generator, c fsm.SANCaller, group *api.SANGroup) fsm.Entry {
		return fsm.ReportSAN.Entry(fsm.SANReport{SANCaller: c, Rewound: g.revision(group.Rewound), Volumes: []string{g.sanVolume()}})
	})
}

// onSAN chooses a node and a pool for an entry.
func onSAN(entry func(*Generator, fsm.SANCaller, *api.SANGroup) fsm.Entry) func(*Generator) fsm.Entry {
	return func(g *Generator) fsm.Entry {
		group := &api.SANGroup{}
		if all := slices.Collect(fsm.SANGroups.All(g.view)); len(all) > 0 {
			group = pick(g, all...)
		}
		node, epoch := g.liveNode()
		return entry(g, fsm.SANCaller{Pool: group.Name, Node: node, Epoch: epoch}, group)
	}
}

func (g *Generator) sanVolume() string {
	ids := []string{"00000000-0000-4000-8000-000000000001"}
	for v := range fsm.Volumes.All(g.view) {
		ids = append(ids, v.ID)
	}
	return pick(g, ids...)
}

// checkSANs finds a pool without its group, and holds and locks that nobody could release.
func checkSANs(view *fsm.View) error {
	for pool := range fsm.Pools.All(view) {
		group := fsm.SANGroups.Get(view, pool.Name)
		if (group == nil) != (pool.SAN == nil) {
			return fmt.Errorf("pool %s of driver %s has the volume group %+v", pool.Name, pool.Driver, group)
		}
		if group != nil && group.Lock.Node != "" && fsm.Nodes.Get(view, group.Lock.Node) == nil {
			return fmt.Errorf("the lock of pool %s has outlived node %s", pool.Name, group.Lock.Node)
		}
	}
	for hold := range fsm.SANHolds.All(view) {
		if fsm.Nodes.Get(view, hold.Node) == nil || fsm.SANGroups.Get(view, hold.Pool) == nil {
			return fmt.Errorf("the hold %s has outlived its node or pool", hold.Name)
		}
	}
	return nil
}
