package leader

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

const (
	slotsPerEntry = 250
	clockCheck    = 5 * time.Second // timers do not notice when the wall clock is set
)

// schedule fires the slots that have come. Without a due slot it writes nothing and reads no job.
func schedule(ctx context.Context, l control.Leader) {
	var s Scheduler
	for {
		view := l.State().Read()
		slots, next := s.Due(view, l.Now(view))
		if len(slots) > 0 {
			if !commit(ctx, l, fsm.FireJobs.Entry(fsm.JobSlots{Slots: slots})) {
				return
			}
			continue
		}
		if !sleep(ctx, l, next, fsm.Jobs.Watch(view)) {
			return
		}
	}
}

// sleep waits until a time, or with a zero time only for a change. It reports whether this node still leads.
func sleep(ctx context.Context, l control.Leader, until time.Time, changed <-chan struct{}) bool {
	if until.IsZero() {
		return l.Wait(ctx, -1, changed)
	}
	for {
		left := until.Sub(l.Now(l.State().Read()))
		if left <= 0 || !l.Wait(ctx, min(left, clockCheck), changed) {
			return ctx.Err() == nil
		}
		select {
		case <-changed:
			return true
		default:
		}
	}
}

// Scheduler finds due slots. It remembers the next slot of each job; its zero value is ready to use.
type Scheduler struct {
	next map[*api.Job]time.Time // by row: an edit replaces the row
}

// Due returns the slots for one entry. If there are none, next is the earliest future slot, or zero.
func (s *Scheduler) Due(view *fsm.View, now time.Time) (slots []fsm.JobSlot, next time.Time) {
	if s.next == nil || len(s.next) > 2*fsm.Jobs.Len(view) {
		s.next = map[*api.Job]time.Time{}
	}
	quotas := quotaCache{}
	for job := range fsm.Jobs.All(view) {
		if job.Disabled || !job.Scheduled() {
			continue
		}
		if fsm.Suspended(view, job.Tenant) {
			next = nextQuotaCheck(next, now)
			continue
		}
		at, known := s.next[job]
		if !known || !at.IsZero() && !at.After(now) {
			state := fsm.JobStates.Get(view, api.Key(job.Tenant, job.Name))
			last := state.LastSlot
			if state.OverQuota {
				if quotas.exhausted(view, job.Tenant, now) {
					next = nextQuotaCheck(next, now)
					continue
				}
				last = fsm.LastRefusedSlot(view, state, now)
			}
			schedule, err := job.Schedule()
			if at = (time.Time{}); err == nil { // otherwise this node lacks the zone, which why reports
				at = schedule.Next(last)
			}
			if s.next[job] = at; !at.IsZero() && !at.After(now) {
				due := dueSlots(job, schedule, last, now)
				due[0].Missed += refusedSlots(schedule, state, last)
				slots = append(slots, due...)
				if len(slots) >= slotsPerEntry {
					break
				}
			}
		}
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return slots, next
}

// dueSlots applies the misfire policy to the slots after last. Every slot gets a run or is counted as missed.
func dueSlots(job *api.Job, schedule api.JobSchedule, last, now time.Time) (slots []fsm.JobSlot) {
	add := func(slot fsm.JobSlot) {
		slot.Job, slot.Revision = api.Key(job.Tenant, job.Name), job.Modified
		slots = append(slots, slot)
	}
	border := now.Add(-api.JobMisfireAfter)
	missed, count := schedule.Between(last, border, api.JobMissedRunsMax)
	if count > 0 {
		last = missed[len(missed)-1]
	}
	timely, _ := schedule.Between(last, now, int(api.JobMisfireAfter/api.JobEveryMin)+1)
	switch {
	case count == 0:
	case job.Misfire == api.MisfireAll:
		for _, at := range missed {
			add(fsm.JobSlot{Slot: at, Late: true})
		}
		slots[0].Missed = count - len(missed)
	case job.Misfire == api.MisfireSkip || len(timely) > 0: // with "once", the timely slot is that one run
		add(fsm.JobSlot{Slot: last, Skip: true, Missed: count})
	default:
		add(fsm.JobSlot{Slot: last, Late: true, Missed: count - 1})
	}
	for _, at := range timely {
		add(fsm.JobSlot{Slot: at})
	}
	return slots
}
