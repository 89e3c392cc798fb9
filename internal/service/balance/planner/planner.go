// Package planner chooses the migrations of automatic balancing. It reads no clock, and changes nothing.
package planner

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const (
	windowSteps = 15 // intervals in balance_after
	lateSteps   = 3  // intervals without a sample, after which the window starts again
	pastStep    = 15 * time.Minute
	day         = 24 * time.Hour
)

// Placement is the part of place.Cluster that the planner uses.
type Placement interface {
	OptionalTargets(vm *api.VM) []string
	Place(vm *api.VM, node string)
	FatesWithout(node string, confirmed bool) []api.Fate
	StandbyObstacle(vm *api.VM, from, node string) string
}

// Planner remembers the load that one leader has measured. It is not safe for concurrent use.
type Planner struct {
	picture func(*fsm.View) Placement
	window  []sample  // consecutive, without a migration or a pause between them
	past    []sample  // means of the window, over the last day
	began   time.Time // of the first sample
}

// New returns a Planner. picture returns a new Placement for a state.
func New(picture func(*fsm.View) Placement) *Planner { return &Planner{picture: picture} }

// Interval is the time between two calls of Step.
func Interval(settings api.Config) time.Duration {
	_, after := settings.BalanceLimits()
	return after / windowSteps
}

// Nodes names the nodes that take part in balancing.
func Nodes(view *fsm.View) (names []string) {
	for n := range fsm.Nodes.All(view) {
		if !n.Witness && !n.Unschedulable {
			names = append(names, n.Name)
		}
	}
	return names
}

// Step takes the readings of the Nodes that have recent metrics. It returns the migration to start now, if any.
func (p *Planner) Step(
	view *fsm.View, now time.Time, readings map[string]Reading,
) (*fsm.BalanceMove, service.BalanceReport) {
	if report, paused := pause(view, readings); paused {
		p.window = nil
		return nil, report
	}
	p.remember(sampleOf(now, readings), Interval(fsm.Settings(view)))
	if len(p.window) <= windowSteps {
		return nil, summary("is measuring the load (%d of %d samples)", len(p.window), windowSteps+1)
	}
	move, report := p.newSearch(view, now, readings).run()
	if move != nil {
		p.window = nil
	}
	return move, report
}

func (p *Planner) remember(s sample, interval time.Duration) {
	if len(p.window) > 0 {
		last := p.window[len(p.window)-1]
		sameNodes := maps.EqualFunc(last.hosts, s.hosts, func(load, load) bool { return true })
		if !sameNodes || s.at.Sub(last.at) > lateSteps*interval {
			p.window = nil
		}
	}
	if p.began.IsZero() {
		p.began = s.at
	}
	p.window = append(p.window, s)
	p.window = p.window[max(0, len(p.window)-windowSteps-1):]
	p.past = slices.DeleteFunc(p.past, func(old sample) bool { return s.at.Sub(old.at) >= day })
	if len(p.past) == 0 || s.at.Sub(p.past[len(p.past)-1].at) >= pastStep {
		p.past = append(p.past, meanOf(p.window))
	}
}

// unknownPeaks returns the nodes that a former leader relieved, until this one has seen their load for a day.
func (p *Planner) unknownPeaks(view *fsm.View, now time.Time) map[string]bool {
	if now.Sub(p.began) >= day {
		return nil
	}
	nodes := map[string]bool{}
	for i := range fsm.Instances.All(view) {
		if last := i.Balanced; last != nil && last.At.Before(p.began) && now.Sub(last.At) < returnAfter {
			nodes[last.From] = true
		}
	}
	return nodes
}

func summary(format string, args ...any) service.BalanceReport {
	return service.BalanceReport{Summary: fmt.Sprintf(format, args...)}
}
