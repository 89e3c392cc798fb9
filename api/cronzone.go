package api

import (
	"strconv"
	"strings"
	"time"
)

var cronShorthands = map[string]string{"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *",
	"@weekly": "0 0 * * 0", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *"}

var (
	cronWord = lazyRegexp(`-?[a-zA-Z]+`)
	cronLast = lazyRegexp(`(?i)\b(sun|mon|tue|wed|thu|fri|sat|[a-z]+day)L\b`)
	zoneName = lazyRegexp(`^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+){0,2}$`)
)

// ExpandCron replaces shorthands such as @daily, and the names of months and days, with what ParseCron reads.
func ExpandCron(text string) string {
	if long, ok := cronShorthands[strings.ToLower(strings.TrimSpace(text))]; ok {
		return long
	}
	fields := strings.Fields(text)
	if len(fields) != 5 || !cronWord().MatchString(text) {
		return text
	}
	replace := func(field string, first, last int, name func(int) string) string {
		return cronWord().ReplaceAllStringFunc(field, func(match string) string {
			word, endsRange := strings.CutPrefix(match, "-")
			for n := first; n <= last; n++ {
				if !strings.EqualFold(word, name(n)) && !strings.EqualFold(word, name(n)[:3]) {
					continue
				}
				if n == 0 && endsRange {
					n = 7 // Fri-Sun
				}
				return strings.TrimSuffix(match, word) + strconv.Itoa(n)
			}
			return match
		})
	}
	fields[3] = replace(fields[3], 1, 12, func(n int) string { return time.Month(n).String() })
	weekdays := func(field string) string {
		return replace(field, 0, 6, func(n int) string { return time.Weekday(n).String() })
	}
	fields[4] = cronLast().ReplaceAllStringFunc(weekdays(fields[4]), func(match string) string {
		end := len(match) - 1
		return weekdays(match[:end]) + match[end:]
	})
	return strings.Join(fields, " ")
}

// checkZoneName checks only the form of a name: Validate runs inside Apply, and zone data differs between nodes.
func checkZoneName(p *problems, field, name string) {
	if name != "" && (len(name) > NameLengthMax || !zoneName().MatchString(name) || name == "Local") {
		p.addErr(unknownZone(field, name))
	}
}

func unknownZone(field, name string) *Error {
	return Invalid(field, "%q is not a known time zone", CleanText(name, NameLengthMax)).Allow("an IANA name, e.g. Europe/Berlin or UTC")
}

// LoadZone loads a time zone; an empty name is UTC. Apply must never call it.
func LoadZone(field, name string) (*time.Location, *Error) {
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, unknownZone(field, name)
	}
	return zone, nil
}

// NextIn is the first time after t at which the clocks of a zone match; zero: there is none for years.
//
// When the clocks change, a fixed time that does not exist counts once, at the end of the gap, and a repeated
// one counts the first time. With * in the hour or the minute, real time counts.
func (c Cron) NextIn(t time.Time, zone *time.Location) time.Time {
	offset := func(at time.Time) time.Duration {
		_, seconds := at.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	// Within one period of a constant offset, wall time is UTC shifted by that offset.
	for limit := t.AddDate(cronYearsMax, 0, 0); t.Before(limit); {
		first := t.Add(time.Nanosecond)
		start, end := first.In(zone).ZoneBounds()
		if !end.IsZero() && !end.After(first) { // ZoneBounds ends a leap year one day early
			end = first.Truncate(24 * time.Hour).Add(24 * time.Hour)
		}
		shift, from := offset(first), t
		if !c.realTime && !start.IsZero() {
			before := start.Add(-time.Nanosecond)
			jump := shift - offset(before)
			if jump > 0 && t.Before(start) && c.Next(before.Add(shift-jump)).Before(start.Add(shift)) {
				return start.UTC()
			}
			if repeated := before.Add(-jump); jump < 0 && repeated.After(t) {
				from = repeated
			}
		}
		wall := c.Next(from.Add(shift))
		if wall.IsZero() {
			break
		}
		if next := wall.Add(-shift); end.IsZero() || next.Before(end) {
			return next
		}
		t = end.Add(-time.Nanosecond)
	}
	return time.Time{}
}

// LastIn is the last time not after t that NextIn returns; zero: there was none for years.
func (c Cron) LastIn(t time.Time, zone *time.Location) (last time.Time) {
	for span := time.Minute; last.IsZero() && span < 2*cronYearsMax*366*24*time.Hour; span *= 2 {
		for next := c.NextIn(t.Add(-span), zone); !next.IsZero() && !next.After(t); next = c.NextIn(next, zone) {
			last = next
		}
	}
	return last
}
