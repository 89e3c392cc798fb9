package planner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/migration/lib/converge"
)

// Limits, in percentage points of a node's usage.
const (
	gapMin  = 20 // between the source and the target before a move
	margin  = 10 // by which the target stays below the source's former usage
	gainMin = 1  // by which a move relieves the source
)

const (
	dipsMax        = 3  // samples of the window in which an overloaded node may be below the threshold
	simulationsMax = 32 // moves off one node for which a step simulates all failovers
)

// Reasons for which a VM stays, besides those of whyStays.
const (
	noTarget   = "placement rules or no suitable node"
	noGain     = "a move might only shift the load"
	noFailover = "the target's capacity is needed for failovers"
)

// search looks for one move in one state.
type search struct {
	*Planner
	view      *fsm.View
	now       time.Time
	threshold float64
	mean      sample
	day       []sample        // the past and the mean
	nodes     []*node         // the busiest first
	spared    map[string]bool // nodes that take no VM yet
	cluster   func() Placement
}

// candidate is a move that would relieve a node of one resource.
type candidate struct {
	vm                 *api.VM
	from, to           *node
	resource           resource
	fromAfter, toAfter load // in percent
}

func (c candidate) peak() float64 { return max(c.fromAfter[c.resource], c.toAfter[c.resource]) }

func (p *Planner) newSearch(view *fsm.View, now time.Time, readings map[string]Reading) *search {
	percent, _ := fsm.Settings(view).BalanceLimits()
	s := &search{Planner: p, view: view, now: now, threshold: float64(percent), mean: meanOf(p.window)}
	s.day = append(slices.Clone(p.past), s.mean)
	s.spared = p.unknownPeaks(view, now)
	s.cluster = sync.OnceValue(func() Placement { return p.picture(view) })
	for _, name := range Nodes(view) {
		reading := readings[name]
		n := &node{name: name, capacity: load{float64(reading.Node.CPUs), float64(reading.Node.MemoryBytes)}}
		for _, vm := range reading.VMs {
			n.vms = append(n.vms, vm.ID)
		}
		n.usage = n.usageIn(s.mean)
		s.nodes = append(s.nodes, n)
	}
	slices.SortStableFunc(s.nodes, func(a, b *node) int { return cmp.Compare(b.usage.peak(), a.usage.peak()) })
	return s
}

func (s *search) run() (*fsm.BalanceMove, service.BalanceReport) {
	report := summary("finds no node that stays above %.0f%% while another has much less load", s.threshold)
	for _, from := range s.nodes {
		for _, r := range []resource{memory, cpu} {
			if !s.overloaded(from, r) {
				continue
			}
			best, stays := s.relieve(from, r)
			if best != nil {
				return s.moveOf(best), summary("is migrating a VM from %s to %s", from.name, best.to.name)
			}
			if report.Overloaded == "" {
				report = summary("cannot relieve node %s at %.0f%% %s usage: %s",
					from.name, from.usage[r], r, tally(stays))
				report.Overloaded = from.name
			}
		}
	}
	return nil, report
}

// overloaded reports whether a node has been above the threshold for the whole window, and far above another node.
func (s *search) overloaded(n *node, r resource) bool {
	dips := 0
	for i, one := range s.window {
		if n.usageIn(one)[r] >= s.threshold {
			continue
		}
		if i == 0 || i == len(s.window)-1 {
			return false
		}
		dips++
	}
	farBelow := func(other *node) bool { return n.usage[r]-other.usage[r] >= gapMin }
	return dips <= dipsMax && n.usage[r] >= s.threshold && slices.ContainsFunc(s.nodes, farBelow)
}

// relieve returns the best move off a node, or else the reason for which each VM stays.
func (s *search) relieve(from *node, r resource) (*candidate, map[string]string) {
	var all []candidate
	stays := map[string]string{}
	for _, id := range from.vms {
		i := fsm.Instances.Get(s.view, id)
		if i == nil || i.Owner != from.name {
			continue
		}
		for vm := range fsm.VMs.By(s.view, "id_of", id) {
			found, reason := s.candidates(candidate{vm: vm, from: from, resource: r}, i)
			all = append(all, found...)
			stays[id] = cmp.Or(reason, noFailover)
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.peak(), b.peak()), cmp.Compare(a.toAfter[r], b.toAfter[r]))
	})
	for _, c := range all[:min(len(all), simulationsMax)] {
		if keepsFailovers(s.view, s.cluster(), c) {
			return &c, nil
		}
	}
	return nil, stays
}

// candidates completes c with each useful target, or says why there is none.
func (s *search) candidates(c candidate, i *api.Instance) (found []candidate, reason string) {
	if reason := whyStays(s.view, c.vm, i, s.now); reason != "" {
		return nil, reason
	}
	reason = noTarget
	used := s.mean.vms[c.vm.ID]
	c.fromAfter = c.from.usage.plus(used.percentOf(c.from.capacity), -1)
	targets := s.cluster().OptionalTargets(c.vm)
	for _, to := range s.nodes {
		if !slices.Contains(targets, to.name) || avoids(s.view, c.vm, i, to.name, s.now) {
			continue
		}
		reason = noGain
		c.to = to
		c.toAfter = to.usage.plus(used.percentOf(to.capacity), 1)
		if !s.spared[to.name] && s.helpsNow(c) && s.helpsAllDay(c) {
			found = append(found, c)
		}
	}
	if len(found) > 0 {
		return found, ""
	}
	return nil, reason
}

func (s *search) helpsNow(c candidate) bool {
	before := c.from.usage[c.resource]
	return before-c.to.usage[c.resource] >= gapMin &&
		before-c.fromAfter[c.resource] >= gainMin &&
		c.toAfter[c.resource] <= before-margin &&
		c.toAfter.peak() <= max(s.threshold, before-margin)
}

// helpsAllDay replays the last day with the move, so that VMs do not follow a daily pattern back and forth.
func (s *search) helpsAllDay(c candidate) bool {
	source := s.pastOf(c.from)
	target := s.pastOf(c.to)
	var before, after float64
	for at, one := range s.day {
		used := one.vms[c.vm.ID]
		before += s.strain(source[at]) + s.strain(target[at])
		after += s.strain(source[at].plus(used.percentOf(c.from.capacity), -1))
		after += s.strain(target[at].plus(used.percentOf(c.to.capacity), 1))
	}
	return after < before
}

func (s *search) pastOf(n *node) []load {
	if n.past == nil {
		for _, one := range s.day {
			n.past = append(n.past, n.usageIn(one))
		}
	}
	return n.past
}

// strain grows with the square of the usage near and above the threshold.
func (s *search) strain(usage load) (total float64) {
	for _, percent := range usage {
		excess := max(0, percent-s.threshold+margin)
		total += excess * excess
	}
	return total
}

func (s *search) moveOf(c *candidate) *fsm.BalanceMove {
	settings := fsm.Settings(s.view)
	_, after := settings.BalanceLimits()
	r := c.resource
	return &fsm.BalanceMove{
		VM:   c.vm.ID,
		Gen:  fsm.Instances.Get(s.view, c.vm.ID).Gen,
		Task: fmt.Sprint("auto-balance-", s.view.Index()),
		Args: converge.ForMaintenance(settings, c.vm, api.MigrateArgs{Node: c.to.name}),
		Reason: fmt.Sprintf("%s usage over %s was %.0f%% on %s and %.0f%% on %s; "+
			"expected afterwards: %.0f%% and %.0f%%",
			r, api.TimeSpan(after), c.from.usage[r], c.from.name, c.to.usage[r], c.to.name,
			c.fromAfter[r], c.toAfter[r]),
	}
}

// tally counts the VMs by their reason. It names none, because the reader may not be allowed to see them.
func tally(stays map[string]string) string {
	if len(stays) == 0 {
		return "it runs no VM"
	}
	counts := map[string]int{}
	for _, reason := range stays {
		counts[reason]++
	}
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s: %d", reason, counts[reason]))
	}
	return "no VM can move (" + strings.Join(parts, "; ") + ")"
}
