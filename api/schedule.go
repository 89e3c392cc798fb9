package api

import (
	"slices"
	"time"
)

// Limits of a schedule of snapshots. Those of one schedule leave room for
// snapshots that people make.
const (
	SnapshotEveryMin = 5 * time.Minute
	SnapshotEveryMax = 366 * 24 * time.Hour
	SnapshotsKeptMax = SnapshotsPerVMMax - 4
)

// SnapshotSchedule takes snapshots of a VM automatically and prunes them. Intervals are counted in UTC from 1970-01-01, a
// Thursday, so a weekly interval fires on Thursdays; use cron for another day. Manual snapshots are never pruned.
type SnapshotSchedule struct {
	Every       time.Duration `json:"every_ns,omitzero"` // interval between snapshots; an alternative to cron
	Cron        string        `json:"cron,omitzero"`     // minute, hour, day of the month, month, day of the week
	Memory      bool          `json:"memory,omitzero"`   // include the memory of a running VM
	Quiesce     bool          `json:"quiesce,omitzero"`  // freeze the guest's file systems (fsfreeze) if its agent responds
	KeepLast    int           `json:"keep_last,omitzero"`
	KeepHourly  int           `json:"keep_hourly,omitzero"` // keep the last N hourly snapshots
	KeepDaily   int           `json:"keep_daily,omitzero"`
	KeepWeekly  int           `json:"keep_weekly,omitzero"` // weeks begin on Monday
	KeepMonthly int           `json:"keep_monthly,omitzero"`

	TimeZone string `json:"time_zone,omitzero" since:"2"` // of cron and the keep rules; default UTC
}

func (s *SnapshotSchedule) check(p *problems, field string) {
	if s == nil {
		return
	}
	at := func(name string) string { return field + "." + name }
	switch {
	case s.Every == 0 && s.Cron == "":
		p.add(at("every_ns"), "is missing").Allow("a time between snapshots, or cron")
	case s.Every != 0 && s.Cron != "":
		p.add(at("cron"), "is given beside every").Allow("one of both")
	case s.Cron != "":
		if _, err := ParseCron(s.Cron); err != nil {
			p.addErr(AsError(err).At(at("cron")))
		}
	case s.Every < SnapshotEveryMin || s.Every > SnapshotEveryMax || s.Every%time.Minute != 0:
		p.add(at("every_ns"), "is %v", s.Every).Allow("whole minutes, %v to %v", SnapshotEveryMin, SnapshotEveryMax)
	}
	checkZoneName(p, at("time_zone"), s.TimeZone)
	if s.Memory && s.Quiesce {
		p.add(at("quiesce"), "does not go with memory").Allow("one of both")
	}
	sum := 0
	for _, k := range s.keeps() {
		if k.count < 0 || k.count > SnapshotsKeptMax {
			p.add(at(k.field), "is %d", k.count).Allow("0 to %d", SnapshotsKeptMax)
			return
		}
		sum += k.count
	}
	if sum < 1 || sum > SnapshotsKeptMax {
		p.add(at("keep_last"), "the snapshots to be kept are %d in all", sum).Allow("1 to %d", SnapshotsKeptMax)
	}
}

// keep is one rule of retention: the newest snapshot of each period, for so
// many periods as have one.
type keep struct {
	field  string
	count  int
	period func(t time.Time) string // nil: each snapshot is its own
}

func (s *SnapshotSchedule) keeps() []keep {
	layout := func(l string) func(time.Time) string { return func(t time.Time) string { return t.Format(l) } }
	monday := func(t time.Time) string {
		return t.AddDate(0, 0, -((int(t.Weekday()) + 6) % 7)).Format(time.DateOnly)
	}
	return []keep{
		{"keep_last", s.KeepLast, nil}, {"keep_hourly", s.KeepHourly, layout("2006-01-02 15 -0700")},
		{"keep_daily", s.KeepDaily, layout(time.DateOnly)},
		{"keep_weekly", s.KeepWeekly, monday}, {"keep_monthly", s.KeepMonthly, layout("2006-01")},
	}
}

// Surplus lists which of the slots, in any order, the rules of retention do
// not keep, oldest first. Each rule keeps on its own; a slot that one of them
// keeps stays.
func (s *SnapshotSchedule) Surplus(slots []time.Time, zone *time.Location) []time.Time {
	newest := slices.SortedFunc(slices.Values(slots), func(a, b time.Time) int { return b.Compare(a) })
	kept := make([]bool, len(newest))
	for _, k := range s.keeps() {
		last, left := "", k.count
		for i, t := range newest {
			if left == 0 {
				break
			}
			if k.period != nil {
				p := k.period(t.In(zone))
				if p == last {
					continue
				}
				last = p
			}
			kept[i] = true
			left--
		}
	}
	var out []time.Time
	for i := len(newest) - 1; i >= 0; i-- {
		if !kept[i] {
			out = append(out, newest[i])
		}
	}
	return out
}

// Zone is the time zone of the keep rules, or UTC if this node does not know it. Apply must never call it.
func (s *SnapshotSchedule) Zone() *time.Location {
	zone, err := LoadZone("time_zone", s.TimeZone)
	if err != nil {
		return time.UTC
	}
	return zone
}

// Next is the first slot after t; zero: there is none within years.
func (s *SnapshotSchedule) Next(t time.Time) time.Time {
	if s.Cron != "" {
		c, err := ParseCron(s.Cron)
		zone, unknown := LoadZone("time_zone", s.TimeZone)
		if err != nil || unknown != nil {
			return time.Time{}
		}
		return c.NextIn(t, zone)
	}
	return s.floor(t).Add(s.Every)
}

// Last is the last slot that is not after t; zero: there was none for years.
func (s *SnapshotSchedule) Last(t time.Time) time.Time {
	if s.Cron == "" {
		return s.floor(t)
	}
	c, err := ParseCron(s.Cron)
	zone, unknown := LoadZone("time_zone", s.TimeZone)
	switch {
	case err != nil || unknown != nil:
		return time.Time{}
	case zone == time.UTC:
		return c.Last(t)
	}
	return c.LastIn(t, zone)
}

// floor rounds down to a multiple of Every since 1970.
func (s *SnapshotSchedule) floor(t time.Time) time.Time {
	if s.Every <= 0 {
		return time.Time{}
	}
	seconds := t.Unix()
	step := int64(s.Every / time.Second)
	return time.Unix(seconds-((seconds%step)+step)%step, 0).UTC()
}

// SlotName is the own name of the snapshot of a slot.
func SlotName(slot time.Time) string { return "auto-" + slot.UTC().Format("20060102-1504") }
