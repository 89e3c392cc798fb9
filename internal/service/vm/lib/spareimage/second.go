package spareimage

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Complete lists the finished copies of an image, including those on nodes that are down.
func Complete(r fsm.Reader, image *api.Image) (copies []*api.Replica) {
	for stored := range fsm.Replicas.By(r, "of_id", image.ID) {
		if stored.State == api.ReplicaReady && !stored.Delete {
			copies = append(copies, stored)
		}
	}
	return copies
}

// SecondHolder names the node that should copy an image that cannot be downloaded, and that only one live node has. It is empty
// if no copy is needed, or if no node is suitable. An image on encrypted storage is only copied to encrypted storage.
func SecondHolder(r fsm.Reader, image *api.Image) string {
	if image.URL != "" || r.ClusterVersion() < fsm.Version5 {
		return ""
	}
	live := slices.DeleteFunc(Complete(r, image), func(stored *api.Replica) bool {
		n := fsm.Nodes.Get(r, stored.Node)
		return n == nil || n.Lease != api.NodeLive
	})
	if len(live) != 1 {
		return ""
	}
	encrypted := poolOf(fsm.Nodes.Get(r, live[0].Node), live[0].Pool).Encryption == api.EncryptionVerified
	var suitable []*api.Node
	for n := range fsm.Nodes.All(r) {
		if n.Unschedulable || fsm.Replicas.Get(r, api.ReplicaName(image.ID, n.Name)) != nil {
			continue
		}
		pool := poolOf(n, fsm.DefaultPool)
		if HasRoom(r, pool, image) && (!encrypted || pool.Encryption == api.EncryptionVerified) {
			suitable = append(suitable, n)
		}
	}
	if holders := Holders(image.ID, suitable); len(holders) > 0 {
		return holders[0]
	}
	return ""
}

// HasRoom reports whether a node's default pool can take a copy that no VM waits for. Guests keep at least half of its free space.
func HasRoom(r fsm.Reader, status api.PoolStatus, image *api.Image) bool {
	free := status.FreeBytes
	if pool := fsm.Pools.Get(r, fsm.DefaultPool); pool != nil {
		free -= pool.ReserveBytes
	}
	return status.Reason == "" && status.Warning == "" && free > 0 && image.SizeBytes <= free/2
}

func poolOf(n *api.Node, name string) api.PoolStatus {
	for _, status := range n.Pools {
		if status.Pool == name {
			return status
		}
	}
	return api.PoolStatus{}
}
