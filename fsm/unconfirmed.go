package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// NodeWrites is the body of node.writes. It has no epoch, because a write outlives the lease of its node.
type NodeWrites struct {
	Node        string   `json:"node"`
	Unconfirmed []string `json:"unconfirmed,omitzero"` // IDs of volumes to list
	Confirmed   []string `json:"confirmed,omitzero"`   // IDs of volumes to remove from the list
	Revision    uint64   `json:"revision,omitzero"`    // of the node, from before Confirmed was determined
}

// ReportWrites changes the list of volumes to which a write of a node can still arrive. A removal is refused if the node has
// changed since, because the volume may have been listed again.
var ReportWrites = transition("node.writes", Nodes, func(tx *Tx, in NodeWrites) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a cluster member").On(api.KindNode, in.Node)
	}
	if len(in.Confirmed) > 0 && in.Revision != have.Modified {
		return nil, Nodes.base.conflict(in.Node, have.Modified, in.Revision)
	}
	n := *have
	n.UnconfirmedWrites = withoutNames(n.UnconfirmedWrites, in.Confirmed...)
	return listWrites(tx, n, cleanNames(in.Unconfirmed, api.UnconfirmedWritesMax)), nil
}).forAgents().from(Version6)

// listWrites adds volumes to the unconfirmed writes of a node. It never drops a listed one to make room.
func listWrites(tx *Tx, n api.Node, ids []string) *api.Node {
	added := withoutNames(ids, n.UnconfirmedWrites...)
	room := api.UnconfirmedWritesMax - len(n.UnconfirmedWrites)
	n.UnconfirmedWrites = sortedUnion(n.UnconfirmedWrites, added[:min(len(added), room)]...)
	return Nodes.put(tx, n)
}

// presumeWrites lists volumes that are taken from a node without asking it, if they are in shared directories. Its agent removes
// each one once no write can arrive.
func presumeWrites(tx *Tx, node string, ids []string) *api.Error {
	n := Nodes.Get(tx, node)
	if n == nil || tx.ClusterVersion() < Version6 {
		return nil
	}
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		stored := first(Replicas.By(tx, "of_id", id)) // unlike the volume, it remains while that is in the trash
		if stored == nil {
			return true
		}
		pool := Pools.Get(tx, stored.Pool)
		return pool == nil || !pool.Files()
	})
	if len(sortedUnion(n.UnconfirmedWrites, ids...)) > api.UnconfirmedWritesMax {
		return api.Errorf(api.CodeLimit, "would have unconfirmed writes to more than %d volumes", api.UnconfirmedWritesMax).
			On(api.KindNode, node).Do("retry when its shared storage has confirmed them")
	}
	if len(ids) > 0 {
		listWrites(tx, *n, ids)
	}
	return nil
}

// presumeGuestWrites is presumeWrites for every disk of a VM that is taken from its owner, including the detached ones.
func presumeGuestWrites(tx *Tx, vm *api.VM, i *api.Instance) *api.Error {
	return presumeWrites(tx, i.Owner, append(disksSeenByAll(tx, vm), leftOpen(i)...))
}
