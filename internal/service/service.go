// Package service is the contract between the API and a feature such as jobs or backups, with the admission rules that hold
// for all of them. Each feature has a package below this one, and package all lists them. Package daemon has the contract for
// their loops, node calls and metrics.
package service

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Service is what one feature adds to the API. Every field may be zero. The maps have kinds as their keys.
type Service struct {
	// Actors describes the kinds that act on other objects.
	Actors map[string]Actor
	// Admit has the checks before an object is saved that do not follow from its descriptor.
	Admit map[string]Admit
	// PlanNotes adds to every plan what its rows do not say. An error refuses the plan.
	PlanNotes func(c Caller, plan *Plan) error
	// Losses finds what a change destroys permanently as a side effect.
	Losses []LossRule
	Why    map[string]Why
	Parts  map[string]Parts
	// Safeguards lists the protections that a plan must not end without a warning.
	Safeguards func(s *Survey)
	// Conditions judges the promises of each kind. Several services may judge one kind, under different codes.
	Conditions map[string]Judge
	// Advise may replace the advice of any failing condition, if it knows of a step that has to come first.
	Advise func(view *fsm.View, c *Condition)
	Routes []Route
}

// Admit refuses an object that the caller may not save. before is nil for a new object.
type Admit func(c Caller, view *fsm.View, before, after api.Object) error

// List is all services, in the order in which their notes appear in a plan.
type List []Service

// Why is how a kind is explained; zero if no service explains it. Several services may each set other fields.
func (l List) Why(kind string) (why Why) {
	for _, s := range l {
		part := s.Why[kind]
		if why.Summary == nil {
			why.Summary = part.Summary
		}
		if why.Related == nil {
			why.Related = part.Related
		}
		if why.Change == nil {
			why.Change = part.Change
		}
		if why.Elsewhere == nil {
			why.Elsewhere = part.Elsewhere
		}
	}
	return why
}
