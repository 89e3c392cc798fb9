package plugins

import (
	"context"
	"time"
)

// SnapshotLister is implemented by a Snapshotter that can read a disk's snapshots back.
type SnapshotLister interface {
	// ListSnapshots lists the snapshots that Snapshot has taken of a disk, oldest first. A guest may be using the disk.
	ListSnapshots(ctx context.Context, disk DiskSpec) ([]StoredSnapshot, error)
}

// StoredSnapshot is a snapshot as its disk knows it.
type StoredSnapshot struct {
	ID   string
	Time time.Time // zero: unknown
}
