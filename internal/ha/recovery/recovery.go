// Package recovery decides in which order, and how many at a time, VMs that lost
// their host are given to the hosts that are left. It is a pure function.
package recovery

import (
	"cmp"
	"slices"
	"time"
)

// StartsPerNodeMax is how many recovered VMs may be starting on one host at a
// time: a host that starts more at once starts all of them late.
const StartsPerNodeMax = 4

// Waiting is a VM that waits for a place.
type Waiting struct {
	VM       string // unique; the last tie-breaker
	Priority int
	Recovers bool      // it lost its host; else it never had one, or was stopped
	Since    time.Time // when it lost its host, or was made
	Made     uint64    // decides between those that have waited equally long: lower first
}

// Order sorts those that wait: the most important first; of the same priority
// those that ran before those that did not; then the longest waiting.
func Order(queue []Waiting) {
	slices.SortFunc(queue, func(a, b Waiting) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), compare(b.Recovers, a.Recovers), a.Since.Compare(b.Since), cmp.Compare(a.Made, b.Made), cmp.Compare(a.VM, b.VM))
	})
}

func compare(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// Pace counts starts on each host in one round.
type Pace struct {
	most int
	busy map[string]int
}

// NewPace makes a pace from how many recovered VMs are starting on each host
// now. most of 0 means StartsPerNodeMax.
func NewPace(starting map[string]int, most int) *Pace {
	p := &Pace{most: most, busy: make(map[string]int, len(starting))}
	if most == 0 {
		p.most = StartsPerNodeMax
	}
	for node, n := range starting {
		p.busy[node] = n
	}
	return p
}

// Admit reports whether the host may begin another start, and counts it.
func (p *Pace) Admit(node string) bool {
	if p.busy[node] >= p.most {
		return false
	}
	p.busy[node]++
	return true
}
