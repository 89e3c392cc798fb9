package api

import (
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// JobSchedule computes the slots of a job. All are in UTC.
type JobSchedule struct {
	job    *Job
	cron   Cron
	zone   *time.Location
	offset time.Duration
}

// Schedule loads the job's time zone, so Apply must never call it.
func (j *Job) Schedule() (s JobSchedule, err error) {
	s.job = j
	if seconds := uint64(j.Spread / time.Second); j.Spread >= time.Second { // #nosec G115 -- positive
		sum := sha256.Sum256([]byte(j.ID))
		s.offset = time.Duration(binary.BigEndian.Uint64(sum[:])%seconds) * time.Second // #nosec G115 -- below Spread
	}
	if j.Cron == "" {
		return s, nil
	}
	var unknown *Error
	if s.zone, unknown = LoadZone("time_zone", j.TimeZone); unknown != nil {
		return s, unknown
	}
	s.cron, err = ParseCron(ExpandCron(j.Cron))
	return s, err
}

// Next is the first slot after t; zero: there is none.
func (s JobSchedule) Next(t time.Time) (next time.Time) {
	switch t = t.Add(-s.offset); {
	case s.job.Cron != "":
		next = s.cron.NextIn(t, s.zone)
	case s.job.Every > 0:
		next = (&SnapshotSchedule{Every: s.job.Every}).Next(t)
	case s.job.At.After(t):
		next = s.job.At
	}
	if next.IsZero() {
		return next
	}
	return next.Add(s.offset).UTC()
}

// Offset is the delay of every slot that results from the job's spread.
func (s JobSchedule) Offset() time.Duration { return s.offset }

// Upcoming lists up to count slots after t.
func (s JobSchedule) Upcoming(t time.Time, count int) []time.Time {
	slots := []time.Time{}
	for t = s.Next(t); !t.IsZero() && len(slots) < count; t = s.Next(t) {
		slots = append(slots, t)
	}
	return slots
}

// Between counts the slots after from and up to through, and returns the last keep of them.
func (s JobSchedule) Between(from, through time.Time, keep int) (last []time.Time, count int) {
	if every := s.job.Every; every > 0 {
		count = max(0, int(through.Sub(from)/every)-keep)
		from = from.Add(time.Duration(count) * every)
	}
	for t := s.Next(from); !t.IsZero() && !t.After(through); t = s.Next(t) {
		last, count = append(last, t), count+1
		last = last[max(0, len(last)-keep):]
	}
	return last, count
}

// ScheduleText describes when the job runs.
func (j *Job) ScheduleText() string {
	switch {
	case j.Cron != "" && j.TimeZone != "":
		return j.Cron + " " + j.TimeZone
	case j.Cron != "":
		return j.Cron
	case j.Every > 0:
		return "every " + TimeSpan(j.Every)
	case !j.At.IsZero():
		return "at " + j.At.Format(time.RFC3339)
	case len(j.Requires) > 0:
		return "after required jobs"
	}
	return "on request"
}
