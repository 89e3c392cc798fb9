// Package strength compares schedules and keep rules by what they achieve, however they are written.
package strength

import (
	"fmt"
	"math"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	day  = 24 * time.Hour
	year = 365*day + 6*time.Hour

	unlimited = time.Duration(math.MaxInt64)
	tolerance = 1.002 // months and years differ in length

	sampledYears = 28 // after which weekdays and leap years repeat
)

// Cadence says how often copies are taken.
type Cadence struct{ Longest, Mean time.Duration }

// CadenceOf ignores the time zone, so that daylight saving changes no result.
func CadenceOf(s *api.SnapshotSchedule) Cadence {
	cron, err := api.ParseCron(s.Cron)
	if err != nil {
		return Cadence{s.Every, s.Every}
	}
	start := time.Date(2028, time.January, 1, 0, 0, 0, 0, time.UTC)
	first := cron.Next(start.Add(-time.Minute))
	if first.IsZero() {
		return Cadence{unlimited, unlimited}
	}
	var longest time.Duration
	last := first
	perDay := 1
	for next := cron.Next(last); next.Truncate(day).Equal(first.Truncate(day)); next = cron.Next(last) {
		longest = max(longest, next.Sub(last))
		last = next
		perDay++
	}
	days := 0
	for at := first; !at.IsZero() && at.Year() < start.Year()+sampledYears; days++ { // all days have the same times
		end := at.Add(last.Sub(first))
		at = cron.Next(end)
		longest = max(longest, at.Sub(end))
	}
	return Cadence{longest, sampledYears * year / time.Duration(days*perDay)}
}

// rule keeps one copy for each step, as far back as its reach.
type rule struct{ step, reach time.Duration }

// History is what one or more schedules keep together.
type History struct {
	cadence Cadence
	rules   []rule
}

// Add includes a schedule. Without any keep rule, it keeps everything. No copy is deleted before the end of its lock.
func (h *History) Add(c Cadence, keep api.Retention, lock time.Duration) {
	if len(h.rules) == 0 {
		h.cadence = c
	}
	h.cadence = Cadence{min(h.cadence.Longest, c.Longest), min(h.cadence.Mean, c.Mean)}
	if keep == (api.Retention{}) {
		lock = unlimited
	}
	h.rules = append(h.rules, rule{c.Mean, lock})
	periods := []time.Duration{0, time.Hour, day, 7 * day, year / 12, year}
	for i, count := range []int{keep.Last, keep.Hourly, keep.Daily, keep.Weekly, keep.Monthly, keep.Yearly} {
		step := max(periods[i], c.Mean)
		switch steps := time.Duration(count - 1); {
		case steps <= 0:
		case step > unlimited/steps:
			h.rules = append(h.rules, rule{step, unlimited})
		default:
			h.rules = append(h.rules, rule{step, step * steps})
		}
	}
}

// reach is how far back there is a copy for each step.
func (h *History) reach(step time.Duration) (reach time.Duration) {
	for _, r := range h.rules {
		if !less(step, r.step) {
			reach = max(reach, r.reach)
		}
	}
	return reach
}

// Falls describes each way in which a later history is weaker. copies is a plural, e.g. "backups".
func (h *History) Falls(to *History, copies string) (texts []string) {
	switch {
	case less(h.cadence.Longest, to.cadence.Longest):
		texts = append(texts, Change("the longest interval between its "+copies, h.cadence.Longest, to.cadence.Longest))
	case less(h.cadence.Mean, to.cadence.Mean):
		texts = append(texts, Change("the average interval between its "+copies, h.cadence.Mean, to.cadence.Mean))
	}
	if less(to.reach(unlimited), h.reach(unlimited)) {
		return append(texts, Change("the history of its "+copies, h.reach(unlimited), to.reach(unlimited)))
	}
	for _, r := range h.rules {
		stillTaken := !less(r.step, to.cadence.Mean)
		if stillTaken && less(to.reach(r.step), r.reach) {
			what := fmt.Sprintf("the history of its %s at intervals of %s", copies, text(r.step))
			return append(texts, Change(what, h.reach(r.step), to.reach(r.step)))
		}
	}
	return texts
}

func less(a, b time.Duration) bool { return float64(a)*tolerance < float64(b) }

// Change names a duration with both of its values.
func Change(what string, from, to time.Duration) string {
	verb := "falls"
	if to > from {
		verb = "rises"
	}
	return fmt.Sprintf("%s %s from %s to %s", what, verb, text(from), text(to))
}

func text(d time.Duration) string {
	switch {
	case d == 0:
		return "none"
	case d == unlimited:
		return "unlimited"
	case d > 14*day:
		return api.TimeSpan(d.Round(day))
	case d > time.Hour:
		return api.TimeSpan(d.Round(time.Minute))
	}
	return api.TimeSpan(d.Round(time.Second))
}
