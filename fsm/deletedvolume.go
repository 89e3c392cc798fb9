package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// rememberDeleted notes a deleted volume whose file stays on a removed node, in case that host joins again.
func rememberDeleted(tx *Tx, stored *api.Replica) {
	if stored.Kind != api.KindVolume || tx.ClusterVersion() < Version6 {
		return
	}
	var last *api.RemovedNode
	for removed := range RemovedNodes.All(tx) {
		if removed.Node == stored.Node && (last == nil || removed.Created > last.Created) {
			last = removed
		}
	}
	if last != nil && len(last.DeletedVolumes) < api.UnknownVolumesMax {
		row := *last
		row.DeletedVolumes = sortedUnion(row.DeletedVolumes, stored.OfID)
		RemovedNodes.put(tx, row)
	}
}

// WasDeleted reports whether a volume and its VM, if it had one, were deleted, and its node was removed before it deleted the file.
func WasDeleted(r Reader, found api.UnknownVolume) bool {
	record := OpenRecordWith(r, found.ID)
	if Undone(r, found.Record.Time) || record != nil && RecordedVM(r, record) != nil {
		return false
	}
	for removed := range RemovedNodes.All(r) {
		if slices.Contains(removed.DeletedVolumes, found.ID) {
			return first(Volumes.By(r, IndexObjectID, found.ID)) == nil && !found.Record.Time.After(removed.ModifiedAt)
		}
	}
	return false
}
