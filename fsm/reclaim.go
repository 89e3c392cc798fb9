package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// ReplicaCheck is the body of replica.check: what a node found when it looked for a volume in its pool.
type ReplicaCheck struct {
	Replica  string `json:"replica"`  // name of the row
	Revision uint64 `json:"revision"` // of the row, read before the node looked
	Node     string `json:"node"`
	Epoch    uint64 `json:"epoch"`

	Problem   string `json:"problem,omitzero"` // why the volume cannot be used; empty: the node has it
	SizeBytes int64  `json:"size_bytes,omitzero"`
	UsedBytes int64  `json:"used_bytes,omitzero"`
}

// CheckReplica marks a volume as lost when its file is missing or damaged, and makes a lost volume ready
// on the node that has its file. It never asks a node to create or delete anything.
var CheckReplica = transition("replica.check", Replicas, func(tx *Tx, in ReplicaCheck) (*api.Replica, *api.Error) {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	have := Replicas.Get(tx, in.Replica)
	if have == nil || have.Modified != in.Revision {
		return nil, api.Errorf(api.CodeConflict, "has changed since the node checked it").On(api.KindReplica, in.Replica)
	}
	r := *have
	switch {
	case in.Problem != "" && Checks(have, in.Node):
		r.State, r.Missing, r.Reason = api.ReplicaLost, true, api.CleanText(in.Problem, api.TextLengthMax)
	case in.Problem == "" && MayReclaim(tx, have, in.Node):
		if r.Node != in.Node {
			Replicas.delete(tx, r.Name)
			r.Meta, r.Node = api.Meta{Name: api.ReplicaName(r.OfID, in.Node)}, in.Node
		}
		r.State, r.Missing, r.Reason = api.ReplicaReady, false, ""
		r.SizeBytes, r.UsedBytes = max(0, in.SizeBytes), max(0, in.UsedBytes)
	default:
		return nil, api.Errorf(api.CodeConflict, "is %s on node %s", have.State, have.Node).On(api.KindReplica, in.Replica)
	}
	return Replicas.put(tx, r), nil
}).forAgents().from(VersionReclaim)

// Checks reports whether the node is the one that reports a missing file of this replica.
func Checks(r *api.Replica, node string) bool {
	return r.Kind == api.KindVolume && r.Node == node && !r.Delete && r.From == "" &&
		(r.State == api.ReplicaReady || r.State == api.ReplicaLost)
}

// MayReclaim reports whether a file that the node finds under the ID of a lost volume is that volume.
// A migration can leave a partial or outdated copy on another node, so the node that had the volume comes first.
func MayReclaim(rd Reader, r *api.Replica, node string) bool {
	pool := Pools.Get(rd, r.Pool)
	switch {
	case r.Kind != api.KindVolume || r.State != api.ReplicaLost || r.Delete || r.From != "" || pool == nil || !pool.On(node):
		return false
	case r.Node == node:
		return true
	case Replicas.Get(rd, api.ReplicaName(r.OfID, node)) != nil:
		return false
	case pool.SeenByAll():
		return true
	case Nodes.Get(rd, r.Node) != nil:
		return r.Missing && !usedOn(rd, r) // the volume was migrated after the backup
	}
	for removed := range RemovedNodes.All(rd) {
		if removed.Node == node {
			return false
		}
	}
	return true // the same disks under a new node name
}

// usedOn reports whether a VM on the node of the replica has its volume as a disk.
func usedOn(rd Reader, r *api.Replica) bool {
	for vm := range VMs.By(rd, "volume", r.Of) {
		if i := Instances.Get(rd, vm.ID); i != nil && i.Owner == r.Node {
			return true
		}
	}
	return false
}

// lostReason is the note on a volume whose node was removed.
func lostReason(tx *Tx, node string) string {
	if tx.ClusterVersion() < VersionReclaim {
		return "its node " + node + " was removed; delete the volume, or restore it under another name"
	}
	return "its node " + node + " was removed; the volume becomes ready when a node that has its file joins"
}

// rejoinAdvice is the next step for an identity that cannot be used. Refusals are stored, so version 1 keeps its text.
func rejoinAdvice(tx *Tx) string {
	if tx.ClusterVersion() < VersionReclaim {
		return "empty its data directory and join again"
	}
	return api.AdviceRejoin
}

// witnessAdvice is the next step for a node that has run guests and is started as a witness.
func witnessAdvice(tx *Tx) string {
	if tx.ClusterVersion() < VersionReclaim {
		return "start its agent without --witness; or remove the node, empty its data directory, and join it again with --witness"
	}
	return "start its agent without --witness; or " + api.AdviceReplace + " with --witness"
}

// heir is the node that has a volume in the place of the one that made it, because its pool
// is seen by all: whose VM uses it, or else any that has the pool. Empty: none does.
func heir(tx *Tx, r *api.Replica) string {
	pool := Pools.Get(tx, r.Pool)
	if r.Kind != api.KindVolume || r.Delete || pool == nil || !pool.SeenByAll() {
		return ""
	}
	for vm := range VMs.By(tx, "volume", r.Of) {
		if i := Instances.Get(tx, vm.ID); i != nil && i.Owner != "" && i.Owner != r.Node {
			return i.Owner
		}
	}
	for n := range Nodes.All(tx) {
		if n.Name != r.Node && n.Lease == api.NodeLive && slices.ContainsFunc(n.Pools, func(p api.PoolStatus) bool { return p.Pool == r.Pool && p.Reason == "" }) {
			return n.Name
		}
	}
	return ""
}

// loseReplicas ends the copies that a removed node had. A volume that lay
// nowhere else is lost: its row stays and says so, and keeps an empty disk from
// being made in its place. It goes with the volume.
func loseReplicas(tx *Tx, node string) {
	var had []api.Replica
	for r := range Replicas.By(tx, "node", node) {
		had = append(had, *r)
	}
	for _, r := range had {
		pool := Pools.Get(tx, r.Pool)
		if to := heir(tx, &r); to != "" && r.State == api.ReplicaReady {
			Replicas.delete(tx, r.Name)
			if r.Name, r.Node = api.ReplicaName(r.OfID, to), to; Replicas.Get(tx, r.Name) == nil {
				Replicas.put(tx, r)
			}
			continue
		}
		if tx.ClusterVersion() >= Version6 && unfinished(tx, &r) && nextWorker(tx, &r) != "" {
			handOver(tx, &r)
			continue
		}
		// Without its row, a shared volume is looked up by the next node that needs it, and created empty if it is not found.
		forget := pool != nil && pool.SeenByAll() && (tx.ClusterVersion() < VersionReclaim || r.State == api.ReplicaFailed)
		forget = forget || r.State == api.ReplicaFailed && VolumeRestores.Get(tx, r.OfID) != nil // its file is incomplete
		if r.Kind != api.KindVolume || r.Delete || r.State == api.ReplicaPending || r.From != "" || forget {
			Replicas.delete(tx, r.Name)
			continue
		}
		r.State, r.Reason, r.Missing = api.ReplicaLost, lostReason(tx, node), false
		Replicas.put(tx, r)
	}
}
