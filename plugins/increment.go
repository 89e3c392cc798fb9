package plugins

import (
	"context"
)

// IncrementalView is implemented by a DiskView that helps an incremental backup to read less.
type IncrementalView interface {
	// MayHoldData is like Allocated, but omits only the holes that are known without reading the disk.
	MayHoldData(ctx context.Context, within Range) ([]Range, error)
	// ChangesWereRead reports that the storage had to read the changed data in order to list it.
	ChangesWereRead() bool
}

// SnapshotWrites is implemented by a SnapshotDiffs whose storage reads all data that it reports.
type SnapshotWrites interface {
	// DiffWrites is DiffDisk between two snapshots. It also calls written, in ascending order, for the changed ranges that may
	// hold data in the snapshot to. The other changed ranges read as zeros.
	DiffWrites(ctx context.Context, disk DiskSpec, from, to string, changed, written func(Range)) error
}
