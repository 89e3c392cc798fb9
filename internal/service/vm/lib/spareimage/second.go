package spareimage

import (
	"iter"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Complete lists the finished copies among the replicas of an image, including those on nodes that are down.
func Complete(replicas []*api.Replica) (copies []*api.Replica) {
	for _, stored := range replicas {
		if stored.State == api.ReplicaReady && !stored.Delete {
			copies = append(copies, stored)
		}
	}
	return copies
}

// SecondHolder names the node that should copy an image into its local pool, if the image cannot be downloaded and only one live
// node has it. It is empty if no copy is needed, or no node is suitable. An image on encrypted storage goes only to encrypted storage.
func SecondHolder(image *api.Image, replicas []*api.Replica, nodes iter.Seq[*api.Node], local *api.Pool) string {
	if image.URL != "" || local == nil {
		return ""
	}
	others := map[string]*api.Node{}
	for n := range nodes {
		others[n.Name] = n
	}
	var sources []api.PoolStatus
	for _, stored := range Complete(replicas) {
		if n := others[stored.Node]; n != nil && n.Lease == api.NodeLive {
			sources = append(sources, poolOf(n, stored.Pool))
		}
	}
	if len(sources) != 1 {
		return ""
	}
	for _, stored := range replicas {
		delete(others, stored.Node)
	}
	encrypted := sources[0].Encryption == api.EncryptionVerified
	var suitable []*api.Node
	for _, n := range others {
		status := poolOf(n, local.Name)
		if !n.Unschedulable && HasRoom(local, status, image) && (!encrypted || status.Encryption == api.EncryptionVerified) {
			suitable = append(suitable, n)
		}
	}
	if holders := Holders(image.ID, suitable); len(holders) > 0 {
		return holders[0]
	}
	return ""
}

// HasRoom reports whether a pool can take a copy that no VM waits for. Guests keep at least half of its free space.
func HasRoom(pool *api.Pool, status api.PoolStatus, image *api.Image) bool {
	free := status.FreeBytes - pool.ReserveBytes
	return status.Reason == "" && status.Warning == "" && free > 0 && image.SizeBytes <= free/2
}

func poolOf(n *api.Node, name string) api.PoolStatus {
	if i := slices.IndexFunc(n.Pools, func(s api.PoolStatus) bool { return s.Pool == name }); i >= 0 {
		return n.Pools[i]
	}
	return api.PoolStatus{}
}
