package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// HandOver is the body of replica.hand_over.
type HandOver struct {
	Node string `json:"node"`
}

// HandOverReplicas gives the unfinished work of a fenced node in shared pools to other nodes, which begin it again.
var HandOverReplicas = effect("replica.hand_over", func(tx *Tx, in HandOver) *api.Error {
	for _, r := range AbandonedReplicas(tx, in.Node) {
		handOver(tx, r)
	}
	return nil
}).from(Version6)

// AbandonedReplicas lists the work that a node has left in shared pools, if it cannot write any more and another node can continue.
func AbandonedReplicas(r Reader, node string) (abandoned []*api.Replica) {
	n := Nodes.Get(r, node)
	if n == nil || n.Lease == api.NodeLive || r.ClusterVersion() < Version6 {
		return nil
	}
	if reset := n.Lost && n.Guard(api.HALease) != ""; !reset && !n.ConfirmedOff {
		return nil
	}
	for stored := range Replicas.By(r, "node", node) {
		if unfinished(r, stored) && !needsLocalSource(r, stored) && nextWorker(r, stored) != "" {
			abandoned = append(abandoned, stored)
		}
	}
	return abandoned
}

// unfinished reports whether the node of a replica has yet to create, fill, grow, move or delete it.
func unfinished(r Reader, stored *api.Replica) bool {
	if stored.Delete {
		return true
	}
	if stored.Trashed || stored.From != "" || stored.State == api.ReplicaLost {
		return false
	}
	v := first(Volumes.By(r, IndexObjectID, stored.OfID))
	if v == nil {
		return false
	}
	grows := stored.SizeBytes > 0 && v.SizeBytes > stored.SizeBytes
	return stored.State != api.ReplicaReady || grows || movedBy(r, keyOf(&v.Meta)) != nil
}

// needsLocalSource reports whether a replica is an incomplete clone of a volume that no other node can read.
func needsLocalSource(r Reader, stored *api.Replica) bool {
	v := first(Volumes.By(r, IndexObjectID, stored.OfID))
	if v == nil || v.Source == "" || v.Restored() || stored.Delete || stored.State == api.ReplicaReady {
		return false
	}
	source := Volumes.Get(r, api.Key(v.Tenant, v.Source))
	return source != nil && localVolume(r, source)
}

// nextWorker is the node that continues the work on a volume in a shared pool; empty: there is none. The node of its VM comes first.
func nextWorker(r Reader, stored *api.Replica) string {
	pool := Pools.Get(r, stored.Pool)
	if stored.Kind != api.KindVolume || pool == nil || !pool.SeenByAll() {
		return ""
	}
	able := func(n *api.Node) bool {
		if n == nil || n.Name == stored.Node || n.Lease != api.NodeLive || Replicas.Get(r, api.ReplicaName(stored.OfID, n.Name)) != nil {
			return false
		}
		return slices.ContainsFunc(n.Pools, func(p api.PoolStatus) bool { return p.Pool == pool.Name && p.Reason == "" })
	}
	for vm := range VMs.By(r, "volume", stored.Of) {
		if i := Instances.Get(r, vm.ID); i != nil && able(Nodes.Get(r, i.Owner)) {
			return i.Owner
		}
	}
	for n := range Nodes.All(r) {
		if able(n) {
			return n.Name
		}
	}
	return ""
}

// handOver creates a new row, so that no checkpoint of an earlier attempt matches it.
func handOver(tx *Tx, stored *api.Replica) {
	next := *stored
	next.Node = nextWorker(tx, stored)
	next.Meta = api.Meta{Name: api.ReplicaName(stored.OfID, next.Node)}
	if next.State == api.ReplicaFailed {
		next.State = api.ReplicaPending
		next.NoSpace = false
	}
	Replicas.delete(tx, stored.Name)
	Replicas.put(tx, next)
}
