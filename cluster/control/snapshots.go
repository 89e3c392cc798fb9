package control

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Times of the schedules of snapshots.
const (
	snapshotsPause    = 5 * time.Second // between looks at the schedules
	snapshotRetryMin  = time.Minute     // after a refusal, doubled with each in a row
	snapshotRetryMax  = time.Hour
	snapshotPrunesMax = 64 // deletions asked for in one look

	// A snapshot that is taken for a copy is deleted by who copies. One that is
	// older was left; an export of large disks may take days.
	snapshotCopyMax   = 7 * 24 * time.Hour
	snapshotCopyPause = time.Hour // between looks for such
)

// snapshots is the memory of the loop that fires schedules: only who was
// refused lately, and is left alone for a while.
type snapshots struct {
	c       *Control
	refused map[string]*refusedSnapshot // by what was refused
	copies  time.Time                   // when those that were left are looked for again
}

type refusedSnapshot struct {
	count int
	until time.Time
}

// runSnapshots takes the snapshots that are due, and deletes those that no
// rule of retention keeps.
func (c *Control) runSnapshots(ctx context.Context) error {
	s := &snapshots{c: c, refused: map[string]*refusedSnapshot{}}
	for {
		s.look(ctx)
		if !wait(ctx, snapshotsPause, nil) {
			return nil
		}
	}
}

func (s *snapshots) look(ctx context.Context) {
	view := s.c.cluster.State().Read()
	now := s.c.now(view)
	for vm := range fsm.VMs.By(view, "scheduled", fsm.Scheduled) {
		if ctx.Err() != nil {
			return
		}
		if !fsm.Suspended(view, vm.Tenant) {
			s.fire(ctx, view, vm, now)
			s.prune(ctx, view, vm, now)
		}
	}
	if !now.Before(s.copies) {
		s.copies = now.Add(snapshotCopyPause)
		s.pruneCopies(ctx, view, now)
	}
	for what, r := range s.refused {
		if now.Sub(r.until) > snapshotRetryMax {
			delete(s.refused, what)
		}
	}
}

// fire asks for the snapshot of the last slot that has come. Those before it
// that were missed are not made up for. A schedule begins with its first slot
// after it was seen. A slot passes without a snapshot if that would equal the last one, and so push out one that differs.
func (s *snapshots) fire(ctx context.Context, view *fsm.View, vm *api.VM, now time.Time) {
	i := fsm.Instances.Get(view, vm.ID)
	slot := vm.Snapshots.Last(now)
	if i == nil || i.Owner == "" || slot.IsZero() || !slot.After(i.SnapshotSlot) {
		return
	}
	in := fsm.SnapshotDue{VM: vm.ID, Slot: slot}
	if !i.SnapshotSlot.IsZero() && fsm.UnchangedSince(view, vm) == nil {
		in.Task, in.Name = fmt.Sprintf("snapshot-%s-%d", vm.ID[:8], slot.Unix()), api.SlotName(slot)
	}
	s.propose(ctx, "due "+vm.ID, now, fsm.DueSnapshot.Entry(in))
}

// prune asks for the end of what no rule keeps: of what the schedule took, and
// of what it failed to take.
func (s *snapshots) prune(ctx context.Context, view *fsm.View, vm *api.VM, now time.Time) {
	bySlot := map[int64]*api.Snapshot{}
	var slots, missing []time.Time
	var surplus []*api.Snapshot
	for snap := range fsm.Snapshots.By(view, "vm_id", vm.ID) {
		switch {
		case snap.Why != api.SnapshotBySchedule || snap.Held:
		case snap.State == api.SnapshotFailed && snap.Missing:
			missing = append(missing, snap.Slot)
			bySlot[snap.Slot.Unix()] = snap
		case snap.State == api.SnapshotFailed:
			surplus = append(surplus, snap)
		case snap.State == api.SnapshotReady:
			slots = append(slots, snap.Slot)
			bySlot[snap.Slot.Unix()] = snap
		}
	}
	for _, slot := range surplusSlots(view, vm.Snapshots, slots) {
		surplus = append(surplus, bySlot[slot.Unix()])
	}
	// A snapshot that a disk has lost may return, so it lasts as long as it would have. It never takes the place of a good one.
	for _, slot := range surplusSlots(view, vm.Snapshots, slices.Concat(slots, missing)) {
		if snap := bySlot[slot.Unix()]; snap.Missing {
			surplus = append(surplus, snap)
		}
	}
	surplus = fsm.SpareLastAncestor(view, vm, surplus)
	for _, snap := range surplus[:min(len(surplus), snapshotPrunesMax)] {
		s.remove(ctx, vm, snap.OwnName(), now)
	}
}

func surplusSlots(view *fsm.View, schedule *api.SnapshotSchedule, slots []time.Time) []time.Time {
	surplus := schedule.Surplus(slots, schedule.Zone())
	return slices.DeleteFunc(surplus, func(slot time.Time) bool {
		return fsm.CountedInUTC(view, slot) && !slices.ContainsFunc(schedule.Surplus(slots, time.UTC), slot.Equal)
	})
}

// pruneCopies asks for the end of snapshots that were taken for a copy which ended
// without deleting them, and of expired safety snapshots. One that something is copied from is refused, and stays.
func (s *snapshots) pruneCopies(ctx context.Context, view *fsm.View, now time.Time) {
	left := snapshotPrunesMax
	for snap := range fsm.Snapshots.All(view) {
		if left == 0 || ctx.Err() != nil {
			return
		}
		settled := snap.State == api.SnapshotReady || snap.State == api.SnapshotFailed
		abandoned := snap.ForCopy() && now.Sub(snap.CreatedAt) > snapshotCopyMax
		expired := snap.Expired(now) && !fsm.Suspended(view, snap.Tenant)
		if vm := fsm.VMs.Get(view, api.Key(snap.Tenant, snap.VM)); vm != nil && settled && (abandoned || expired) {
			s.remove(ctx, vm, snap.OwnName(), now)
			left--
		}
	}
}

// remove asks for the end of a snapshot.
func (s *snapshots) remove(ctx context.Context, vm *api.VM, own string, now time.Time) {
	args, err := json.Marshal(api.SnapshotDeleteArgs{Name: own})
	if err != nil {
		return
	}
	s.propose(ctx, "prune "+vm.ID+" "+own, now, fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: fmt.Sprintf("prune-%s-%s-%d", vm.ID[:8], own, now.Unix()),
		Verb: api.TaskSnapshotDelete, Kind: api.KindVM, Object: api.Key(vm.Tenant, vm.Name), Args: args}))
}

// propose proposes the entry unless it was refused lately.
func (s *snapshots) propose(ctx context.Context, what string, now time.Time, e fsm.Entry) {
	if r := s.refused[what]; r != nil && now.Before(r.until) {
		return
	}
	out, err := s.c.propose(ctx, e)
	switch {
	case err == nil:
		delete(s.refused, what)
	case refused(out, err):
		r := s.refused[what]
		if r == nil {
			r = &refusedSnapshot{}
			s.refused[what] = r
		}
		r.until = now.Add(min(snapshotRetryMin<<min(r.count, 10), snapshotRetryMax))
		r.count++
		s.c.log.Warn("scheduled snapshot operation was rejected", "what", what, "error", err)
	case ctx.Err() == nil:
		s.c.log.Debug("cannot submit scheduled snapshot operation", "what", what, "error", err)
	}
}
