package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// DiskSnapshots reaches the snapshots of single disks of a guest that does not
// execute. The functions below make them a Snapshotter's, for all disks or
// none, whatever a crash interrupts. Each method is durable when it returns.
//
// A store whose volumes are no files keeps their snapshots itself: then disks
// of a guest that executes, and stands still, may be taken, and snapshots be
// dropped and listed while it runs. Names are IDs of snapshots, or revertName.
type DiskSnapshots interface {
	// SnapshotNames lists them in the order in which they were taken. A disk that
	// is missing is CodeNotFound.
	SnapshotNames(ctx context.Context, disk DiskSpec) ([]string, error)
	// TakeDisk adds one under a name that is free.
	TakeDisk(ctx context.Context, disk DiskSpec, name string) error
	// ApplyDisk makes the disk what it was at the snapshot, which stays.
	ApplyDisk(ctx context.Context, disk DiskSpec, name string) error
	// DropDisk removes one that is there.
	DropDisk(ctx context.Context, disk DiskSpec, name string) error
}

// SnapshotKinds is what keeps the snapshots of disks, by the kind of their
// source: a guest's disks may lie in stores of several kinds.
type SnapshotKinds map[string]DiskSnapshots

// SnapshotsOfZvols is the key in SnapshotKinds for zvols. SourceBlock is the key for all other block devices.
const SnapshotsOfZvols = "zvol"

var _ DiskSnapshots = SnapshotKinds(nil)

// Of is what keeps the snapshots of a disk; without any it is CodeInvalid.
func (k SnapshotKinds) Of(disk DiskSpec) (DiskSnapshots, error) {
	kind := cmp.Or(disk.Source.Kind, SourceFile)
	if _, ok := disk.Source.Zvol(); ok {
		kind = SnapshotsOfZvols
	}
	if disk.Source.SAN() {
		kind = SourceFile
	}
	if one := k[kind]; one != nil {
		return one, nil
	}
	return nil, api.Invalid("disks", "%s has source kind %s, which does not support snapshots here", disk.Name, disk.Source.Kind)
}

// SnapshotNames implements DiskSnapshots.
func (k SnapshotKinds) SnapshotNames(ctx context.Context, disk DiskSpec) ([]string, error) {
	one, err := k.Of(disk)
	if err != nil {
		return nil, err
	}
	return one.SnapshotNames(ctx, disk)
}

// TakeDisk implements DiskSnapshots.
func (k SnapshotKinds) TakeDisk(ctx context.Context, disk DiskSpec, name string) error {
	one, err := k.Of(disk)
	if err != nil {
		return err
	}
	return one.TakeDisk(ctx, disk, name)
}

// ApplyDisk implements DiskSnapshots.
func (k SnapshotKinds) ApplyDisk(ctx context.Context, disk DiskSpec, name string) error {
	one, err := k.Of(disk)
	if err != nil {
		return err
	}
	return one.ApplyDisk(ctx, disk, name)
}

// DropDisk implements DiskSnapshots.
func (k SnapshotKinds) DropDisk(ctx context.Context, disk DiskSpec, name string) error {
	one, err := k.Of(disk)
	if err != nil {
		return err
	}
	return one.DropDisk(ctx, disk, name)
}

// CheckSnapshotName refuses what is neither a snapshot's ID nor revertName.
func CheckSnapshotName(name string) error {
	if name == revertName {
		return nil
	}
	return CheckID(name)
}

// revertName is the snapshot of each disk as it was before a revert. While the
// first disk has it, a revert is unfinished and all disks have it.
const revertName = "debvisor-revert"

// SnapshotDisks takes the snapshot of all disks, or of none. One that all disks
// have is found; one that some have is what an interrupted call left, and taken
// anew: the guest may have executed since.
func SnapshotDisks(ctx context.Context, d DiskSnapshots, disks []DiskSpec, id string) error {
	have, err := CountSnapshot(ctx, d, disks, id)
	if err != nil || have == len(disks) {
		return err
	}
	if have > 0 {
		if err := DropDisks(ctx, d, disks, id); err != nil {
			return err
		}
	}
	for _, disk := range disks {
		if err := d.TakeDisk(ctx, disk, id); err != nil {
			return errors.Join(fmt.Errorf("snapshot disk %s: %w", disk.Name, err), DropDisks(context.WithoutCancel(ctx), d, disks, id))
		}
	}
	return nil
}

// DropDisks removes the snapshot of that name from each disk that has it.
func DropDisks(ctx context.Context, d DiskSnapshots, disks []DiskSpec, name string) error {
	var all []error
	for _, disk := range disks {
		names, err := d.SnapshotNames(ctx, disk)
		if err == nil && slices.Contains(names, name) {
			err = d.DropDisk(ctx, disk, name)
		}
		if err != nil {
			all = append(all, fmt.Errorf("delete snapshot of disk %s: %w", disk.Name, err))
		}
	}
	return errors.Join(all...)
}

// RevertDisks puts all disks back to the snapshot. After a failure they are as
// they were; an interrupted call is finished by the same call, or settled by
// SettleRevert.
func RevertDisks(ctx context.Context, d DiskSnapshots, disks []DiskSpec, id string) error {
	for _, disk := range disks {
		names, err := d.SnapshotNames(ctx, disk)
		if err != nil {
			return fmt.Errorf("inspect disk %s: %w", disk.Name, err)
		}
		if !slices.Contains(names, id) {
			return api.Errorf(api.CodeNotFound, "disk %s does not have the snapshot", disk.Name).
				Do("delete the snapshot; it cannot be used for a rollback")
		}
	}
	begun, err := revertBegun(ctx, d, disks)
	if err != nil {
		return err
	}
	if !begun {
		if err := beginRevert(ctx, d, disks); err != nil {
			return err
		}
	}
	for _, disk := range disks {
		if err := d.ApplyDisk(ctx, disk, id); err != nil {
			return errors.Join(fmt.Errorf("roll back disk %s: %w", disk.Name, err), SettleRevert(context.WithoutCancel(ctx), d, disks))
		}
	}
	if err := endRevert(ctx, d, disks); err != nil {
		ctx := context.WithoutCancel(ctx)
		if begun, unknown := revertBegun(ctx, d, disks); begun || unknown != nil {
			return errors.Join(err, SettleRevert(ctx, d, disks))
		}
	}
	return nil // what is left on other disks goes with the next SettleRevert or revert
}

// endRevert removes what beginRevert kept, from the first disk first: from then on
// the revert is done. Until that has gone the others need theirs, to be put back
// with it, so the first error ends it.
func endRevert(ctx context.Context, d DiskSnapshots, disks []DiskSpec) error {
	for i := range disks {
		if err := DropDisks(ctx, d, disks[i:i+1], revertName); err != nil {
			return err
		}
	}
	return nil
}

// beginRevert keeps every disk as it is. The first disk comes last.
func beginRevert(ctx context.Context, d DiskSnapshots, disks []DiskSpec) error {
	if err := endRevert(ctx, d, disks); err != nil { // what an interrupted beginning or end left
		return err
	}
	for _, disk := range slices.Backward(disks) {
		if err := d.TakeDisk(ctx, disk, revertName); err != nil {
			return errors.Join(fmt.Errorf("save the current state of disk %s: %w", disk.Name, err), endRevert(context.WithoutCancel(ctx), d, disks))
		}
	}
	return nil
}

func revertBegun(ctx context.Context, d DiskSnapshots, disks []DiskSpec) (bool, error) {
	if len(disks) == 0 {
		return false, nil
	}
	have, err := CountSnapshot(ctx, d, disks[:1], revertName)
	return have > 0, err
}

// SettleRevert makes disks whole that an interrupted RevertDisks left: as
// before it, unless it had put back all of them.
func SettleRevert(ctx context.Context, d DiskSnapshots, disks []DiskSpec) error {
	begun, err := revertBegun(ctx, d, disks)
	if err != nil {
		return err
	}
	if begun {
		for _, disk := range disks {
			if err := d.ApplyDisk(ctx, disk, revertName); err != nil {
				return fmt.Errorf("undo the rollback of disk %s: %w", disk.Name, err)
			}
		}
	}
	return endRevert(ctx, d, disks)
}

// PruneDisks removes every snapshot that match says is debvisor's and that is
// not in keep.
func PruneDisks(ctx context.Context, d DiskSnapshots, disks []DiskSpec, match func(name string) bool, keep []string) error {
	var all []error
	for _, disk := range disks {
		names, err := d.SnapshotNames(ctx, disk)
		for _, name := range names {
			if err == nil && match(name) && !slices.Contains(keep, name) {
				err = d.DropDisk(ctx, disk, name)
			}
		}
		if err != nil {
			all = append(all, fmt.Errorf("prune disk %s: %w", disk.Name, err))
		}
	}
	return errors.Join(all...)
}

// CountSnapshot is how many of the disks have the snapshot.
func CountSnapshot(ctx context.Context, d DiskSnapshots, disks []DiskSpec, name string) (int, error) {
	have := 0
	for _, disk := range disks {
		names, err := d.SnapshotNames(ctx, disk)
		if err != nil {
			return 0, fmt.Errorf("inspect disk %s: %w", disk.Name, err)
		}
		if slices.Contains(names, name) {
			have++
		}
	}
	return have, nil
}
