package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// SnapshotCheck is the body of snapshot.check: what a node found when it looked for a snapshot in the disks.
type SnapshotCheck struct {
	Snapshot string `json:"snapshot"` // key
	Revision uint64 `json:"revision"` // of the row, read before the node looked
	Node     string `json:"node"`
	Epoch    uint64 `json:"epoch"`
	Disk     string `json:"disk,omitzero"` // that lacks the snapshot; empty: all have it
}

// CheckSnapshot fails a snapshot that its storage has lost, and makes it ready again if it has returned.
var CheckSnapshot = effect("snapshot.check", func(tx *Tx, in SnapshotCheck) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	have := Snapshots.Get(tx, in.Snapshot)
	if have == nil || have.Modified != in.Revision || have.State != api.SnapshotReady && !missingSnapshot(have) {
		return api.Errorf(api.CodeConflict, "has changed since the node checked it").On(api.KindSnapshot, in.Snapshot)
	}
	s := *have
	s.Missing = in.Disk != ""
	s.State = api.SnapshotReady
	s.Reason = ""
	if s.Missing {
		s.State = api.SnapshotFailed
		s.Reason = "disk " + api.CleanText(in.Disk, api.NameLengthMax) + " no longer has the snapshot"
	}
	Snapshots.put(tx, s)
	return nil
}).forAgents().from(Version6)

func missingSnapshot(s *api.Snapshot) bool { return s.Missing && s.State == api.SnapshotFailed }

// SnapshotInDoubt reports whether a snapshot is missing, or its storage has gone back in time since it was taken.
func SnapshotInDoubt(r Reader, s *api.Snapshot) bool {
	if s.State != api.SnapshotReady {
		return missingSnapshot(s)
	}
	skipped := func(f api.DiskFork) bool { return f.Cause == api.ForkStorage && s.TakenAt.After(f.From) }
	return slices.ContainsFunc(s.Disks, func(d api.SnapshotDisk) bool {
		v := first(Volumes.By(r, IndexObjectID, d.VolumeID))
		return v != nil && slices.ContainsFunc(v.Forks, func(f api.DiskFork) bool { return skipped(f) && s.TakenAt.Before(f.Time) })
	})
}
