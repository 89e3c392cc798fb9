// Package measure compares the times that long tests measure with their targets.
package measure

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Failed is what a trial counts as that came to no end, in seconds. It is above every limit,
// so that the worst cases are not missing among the others.
const Failed = 3600.0

// Promise is how long trials of a kind may take.
type Promise struct {
	What  string        // the trials, and what is timed
	Half  time.Duration // that half of them take at most; 0: only counted
	Most  time.Duration // that 99 of 100 take at most
	Tells int           // as many trials decide a test; fewer only say how they went
}

// Judge says how trials, in seconds, are distributed and whether that is what is promised.
// It reports whether the promise is missed by enough trials to tell.
func (p Promise) Judge(took []float64) (said string, missed bool) {
	if len(took) == 0 {
		return "0 " + p.What, false
	}
	s := slices.Sorted(slices.Values(took))
	half, most := s[(len(s)+1)/2-1], s[(len(s)*99+99)/100-1]
	kept := p.Half == 0 || half <= p.Half.Seconds() && most <= p.Most.Seconds()
	said = fmt.Sprintf("%d %s: half of them took at most %s%s, 99 of 100 at most %s%s, the longest %s",
		len(s), p.What, seconds(half), against(half, p.Half), seconds(most), against(most, p.Most), seconds(s[len(s)-1]))
	return said, !kept && len(s) >= p.Tells
}

func against(took float64, promised time.Duration) string {
	if promised == 0 {
		return ""
	}
	return fmt.Sprintf(" (promised: %v, %s)", promised, Verdict(took <= promised.Seconds()))
}

func seconds(took float64) string {
	if took >= Failed {
		return "for ever"
	}
	return fmt.Sprintf("%.2f s", took)
}

// Verdict is the word that stands beside a promise.
func Verdict(kept bool) string {
	if kept {
		return "reached"
	}
	return "MISSED"
}

// List is what was counted under names that begin so, in the order of the names.
func List(counts map[string]int, begin string) string {
	var all []string
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		if name, ok := strings.CutPrefix(what, begin); ok {
			all = append(all, fmt.Sprintf("%s %d", name, counts[what]))
		}
	}
	return strings.Join(all, ", ")
}
