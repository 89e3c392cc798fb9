package api

import (
	"slices"
	"time"
)

// SnapshotPrune selects snapshots of a VM that are to go: those that are ready
// or failed, but for the newest KeepLast that are ready.
type SnapshotPrune struct {
	KeepLast         int      `json:"keep_last,omitzero"`          // of those that are selected, the newest stay
	OlderThanSeconds int64    `json:"older_than_seconds,omitzero"` // younger ones stay; 0: of any age
	Why              []string `json:"why,omitzero"`                // only those that were made for this reason; empty: by users
}

// Pruned is what became of it.
type Pruned struct {
	Tasks []*Task `json:"tasks"`         // one for each snapshot that goes, oldest first
	Left  int     `json:"left,omitzero"` // selected beside those: ask again when these have ended
}

// pruneAgeMax is the oldest age that can be asked for: ten years.
const pruneAgeMax = int64(10 * 365 * 24 * time.Hour / time.Second)

// Validate reports every field that is wrong. A request that names neither a
// number nor an age would delete everything, and is refused.
func (s *SnapshotPrune) Validate() error {
	var p problems
	if s.KeepLast < 0 || s.KeepLast > SnapshotsPerVMMax {
		p.add("keep_last", "is %d", s.KeepLast).Allow("0 to %d", SnapshotsPerVMMax)
	}
	if s.OlderThanSeconds < 0 || s.OlderThanSeconds > pruneAgeMax {
		p.add("older_than_seconds", "is %d", s.OlderThanSeconds).Allow("0 to %d", pruneAgeMax)
	}
	if s.KeepLast == 0 && s.OlderThanSeconds == 0 {
		p.add("keep_last", "is missing, and so is older_than_seconds").Allow("one of them, or both")
	}
	for _, why := range s.Why {
		checkOneOf(&p, "why", why, SnapshotByUser, SnapshotBySchedule, SnapshotBySafety)
	}
	return p.err()
}

// Surplus are the snapshots that go, oldest first.
func (s *SnapshotPrune) Surplus(all []*Snapshot, now time.Time) []*Snapshot {
	why := s.Why
	if len(why) == 0 {
		why = []string{SnapshotByUser}
	}
	var selected []*Snapshot
	for _, each := range all {
		if slices.Contains(why, each.Why) && !each.Held && (each.State == SnapshotReady || each.State == SnapshotFailed) {
			selected = append(selected, each)
		}
	}
	slices.SortFunc(selected, func(a, b *Snapshot) int { return made(b).Compare(made(a)) })
	kept, limit := 0, now.Add(-time.Duration(s.OlderThanSeconds)*time.Second)
	var surplus []*Snapshot
	for _, each := range selected {
		if each.State == SnapshotReady && kept < s.KeepLast {
			kept++
			continue
		}
		if s.OlderThanSeconds == 0 || made(each).Before(limit) {
			surplus = append(surplus, each)
		}
	}
	slices.Reverse(surplus)
	return surplus
}

// made is when a snapshot was taken, or was begun that failed.
func made(s *Snapshot) time.Time {
	if s.TakenAt.IsZero() {
		return s.CreatedAt
	}
	return s.TakenAt
}
