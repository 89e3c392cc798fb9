package tenant

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// schedule is something that an object repeats.
type schedule struct {
	field string
	every time.Duration
	cron  string
}

func schedulesOf(o api.Object) (all []schedule) {
	switch o := o.(type) {
	case *api.VM:
		if o.Snapshots != nil {
			all = append(all, schedule{"snapshots.", o.Snapshots.Every, o.Snapshots.Cron})
		}
	case *api.Job:
		all = append(all, schedule{"", o.Every, o.Cron})
	case *api.BackupPolicy:
		all = append(all, schedule{"", o.Every, o.Cron})
		if o.Test != nil {
			all = append(all, schedule{field: "test.", every: o.Test.Every})
		}
	}
	return all
}

// shortestGap is the least time between two slots; 0: there are none. A day has every gap that its minutes and hours allow.
func (s schedule) shortestGap() time.Duration {
	cron, err := api.ParseCron(api.ExpandCron(s.cron))
	if err != nil {
		return s.every
	}
	const slots = 2 * 24 * 60
	var shortest time.Duration
	at := cron.Next(time.Unix(0, 0).UTC())
	for i := 0; i < slots && !at.IsZero() && at.Year() < 1980; i++ {
		next := cron.Next(at)
		if gap := next.Sub(at); !next.IsZero() && (shortest == 0 || gap < shortest) {
			shortest = gap
		}
		at = next
	}
	return shortest
}

// intervalMin is the shortest interval that the users of a tenant may give a schedule.
func intervalMin(view *fsm.View, tenant string) time.Duration {
	for _, t := range fsm.Lineage(view, tenant) {
		if t.ScheduleIntervalMin > 0 {
			return t.ScheduleIntervalMin
		}
	}
	return api.ScheduleIntervalDefault
}

// admitSchedules refuses a new schedule that is too frequent, if the caller is limited to tenants. A restored VM keeps its own.
func admitSchedules(c service.Caller, view *fsm.View, before, after api.Object) error {
	_, isVM := after.(*api.VM)
	if !c.TenantBound() || view.ClusterVersion() < fsm.Version7 || isVM && before == nil && after.Head().ID != "" {
		return nil
	}
	least := intervalMin(view, after.Head().Tenant)
	for _, s := range schedulesOf(after) {
		if slices.Contains(schedulesOf(before), s) {
			continue
		}
		if gap := s.shortestGap(); gap > 0 && gap < least {
			field := s.field + "every_ns"
			if s.cron != "" {
				field = s.field + "cron"
			}
			return api.Errorf(api.CodeLimit, "repeats after %s, more often than the tenant's schedules may", api.TimeSpan(gap)).At(field).
				Allow("every %s or less often", api.TimeSpan(least)).Do("choose a longer interval, or ask an administrator")
		}
	}
	return nil
}
