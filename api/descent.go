package api

import (
	"maps"
	"slices"
	"time"
)

// How a copy is related to the data that its disk has now.
const (
	DescentAncestor   = "ancestor"    // the disk has all of its writes
	DescentDiscarded  = "discarded"   // a user has rolled back or restored the disk without some of its writes
	DescentLeftBehind = "left_behind" // a failure made the disk continue without some of its writes
	DescentUnknown    = "unknown"     // it is older than the disk's recorded history
)

// The causes of a DiskFork.
const (
	ForkRollback  = "rollback"
	ForkRestore   = "restore"
	ForkRecovery  = "recovery"
	ForkPromotion = "promotion"
	ForkFailover  = "failover"
	ForkStorage   = "storage" // the storage itself went back in time
)

// DiskForksMax is how many forks a volume remembers.
const DiskForksMax = 16

// DiskFork records that a disk has continued from a copy. Its times are those of the cluster, which never go back.
type DiskFork struct {
	Time   time.Time `json:"time"`            // when that happened
	From   time.Time `json:"from,omitzero"`   // the instant that the copy holds; omitted: there was no copy
	Cause  string    `json:"cause"`           // rollback, restore, recovery, promotion, failover or storage
	Source string    `json:"source,omitzero"` // ID of the copy at that time, e.g. backup/monday
	// if the copy was of another disk: ID of the first volume that held that one
	Lineage    string `json:"lineage,omitzero"`
	LeftBehind bool   `json:"left_behind,omitzero"` // no user has chosen to give up the later writes
}

// Equal reports whether both describe the same fork.
func (f DiskFork) Equal(other DiskFork) bool {
	return f.Time.Equal(other.Time) && f.From.Equal(other.From)
}

// BackupForks are forks that happened after a backup. A nil pointer has none.
type BackupForks struct {
	Disks map[string][]DiskFork `json:"disks"` // by the name of the disk in the backup, oldest first
}

// Of lists the forks of one disk.
func (f *BackupForks) Of(disk string) []DiskFork {
	if f == nil {
		return nil
	}
	return f.Disks[disk]
}

// Equal reports whether both have the same forks.
func (f *BackupForks) Equal(other *BackupForks) bool {
	if f == nil || other == nil {
		return f == other
	}
	return maps.EqualFunc(f.Disks, other.Disks, func(a, b []DiskFork) bool { return slices.EqualFunc(a, b, DiskFork.Equal) })
}

// DescentAt judges a copy of a disk by the instant that it holds. forks are those of the disk, oldest first.
func DescentAt(forks []DiskFork, instant time.Time) string {
	n := len(forks)
	for !descendsFrom(forks[:n], instant) {
		n--
	}
	switch {
	case n < len(forks) && forks[n].LeftBehind:
		return DescentLeftBehind
	case n < len(forks):
		return DescentDiscarded
	case n >= DiskForksMax && !instant.After(forks[n-DiskForksMax].Time):
		return DescentUnknown
	}
	return DescentAncestor
}

// descendsFrom reports whether a disk had the data of an instant after these forks.
func descendsFrom(forks []DiskFork, instant time.Time) bool {
	return !slices.ContainsFunc(ForksInEffect(forks), func(f DiskFork) bool {
		return !instant.After(f.Time) && (instant.After(f.From) || f.Lineage != "")
	})
}

// ForksInEffect lists, newest first, the forks that no later one has undone by going back before them.
func ForksInEffect(forks []DiskFork) (effective []DiskFork) {
	for _, f := range slices.Backward(forks) {
		if len(effective) == 0 || f.Time.Before(effective[len(effective)-1].From) {
			effective = append(effective, f)
		}
	}
	return effective
}

// Abandoned reports whether a disk is known to lack writes of a copy with that descent.
func Abandoned(descent string) bool {
	return descent == DescentDiscarded || descent == DescentLeftBehind
}

// JointDescent is the descent of a copy with two disks. Either may be empty.
func JointDescent(a, b string) string {
	order := []string{DescentAncestor, DescentUnknown, DescentDiscarded, DescentLeftBehind}
	if slices.Index(order, a) > slices.Index(order, b) {
		return a
	}
	return b
}

// RegionPoint is the part of a recovery point that holds one VM, in the store of another region.
type RegionPoint struct {
	Region  string        `json:"region"`
	Plan    string        `json:"plan"` // key
	Content BackupContent `json:"content"`
}
