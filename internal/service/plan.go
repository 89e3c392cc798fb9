package service

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// Plan is a plan of changes with the states that it leads from and to.
type Plan struct {
	*api.Plan
	Before, After *fsm.View
	Operations    []fsm.Operation
	Applicable    bool // the caller may also apply it

	// Foresee is fsm.FSM.Foresee on the state before the change.
	Foresee func(*api.Task) *fsm.View
	// Fates is Evidence.Fates for any state.
	Fates func(*fsm.View) ([]api.Fate, error)

	hidden map[Ref]bool // bookkeeping rows; true: without their revisions too
}

// Add appends notes. A repeated one appears once.
func (plan *Plan) Add(notes ...api.Note) { plannote.Add(plan.Plan, notes...) }

// Hide marks bookkeeping rows. They stay in Changes until every service has seen the plan.
func (plan *Plan) Hide(matches func(api.Change) bool) { plan.hide(matches, false) }

// HideWithRevisions is Hide for rows that may change between a plan and its apply.
func (plan *Plan) HideWithRevisions(matches func(api.Change) bool) { plan.hide(matches, true) }

func (plan *Plan) hide(matches func(api.Change) bool, revision bool) {
	if plan.hidden == nil {
		plan.hidden = map[Ref]bool{}
	}
	for _, change := range plan.Changes {
		if matches(change) {
			plan.hidden[Ref{change.Kind, change.Key}] = revision
		}
	}
}

// Targets returns the nodes that the plan places or moves VMs on, by the VM's key.
func (plan *Plan) Targets() map[string]string {
	targets := map[string]string{}
	for _, p := range plan.Placements {
		if p.Decision.Node != "" {
			targets[p.VM] = p.Decision.Node
		}
	}
	for _, change := range plan.Changes {
		if change.Kind != api.KindTask || len(change.Before) > 0 {
			continue
		}
		var args api.BalanceArgs
		task := fsm.Tasks.Get(plan.After, change.Key)
		if task != nil && task.Verb == api.TaskBalance && json.Unmarshal(task.Args, &args) == nil {
			for _, move := range args.Moves {
				targets[move.VM] = move.To
			}
		}
	}
	return targets
}

// PlanNotes lets every service complete a plan, and then removes what the caller is not shown.
func (l List) PlanNotes(c Caller, plan *Plan) error {
	plan.Provisional = plan.findProvisional()
	plan.Add(FindLosses(c, plan, l.LossRules(plan.Before, plan.Operations))...)
	for _, s := range l {
		if s.PlanNotes == nil {
			continue
		}
		if c.Context().Err() != nil { // abandoned plans would pile up behind the retries of their clients
			return api.Errorf(api.CodeUnavailable, "the request ended before its plan was complete").Do("retry")
		}
		if err := s.PlanNotes(c, plan); err != nil {
			return err
		}
	}
	plan.removeBookkeeping()
	plan.filterNotes(c)
	return nil
}

func (plan *Plan) removeBookkeeping() {
	plan.Changes = slices.DeleteFunc(plan.Changes, func(change api.Change) bool {
		revision, hidden := plan.hidden[Ref{change.Kind, change.Key}]
		if revision {
			delete(plan.Revisions, change.Kind+"/"+change.Key)
		}
		return hidden
	})
}

// filterNotes removes repetitions, and the notes about stored objects that the reader may not see. The reader knows the objects
// that the plan's rows name, so one who may change an object without reading it still gets its warnings.
func (plan *Plan) filterNotes(reader Caller) {
	named := map[Ref]bool{}
	for _, change := range plan.Changes {
		named[Ref{change.Kind, change.Key}] = true
		if task := fsm.Tasks.Get(plan.After, change.Key); change.Kind == api.KindTask && task != nil {
			named[Ref{task.Kind, task.Object}] = true
		}
	}
	sees := Filter(func(kind, key string) bool {
		return named[Ref{kind, key}] || fsm.ObjectOf(plan.Before, kind, key) == nil || reader.Sees(kind, key)
	})
	var notes []api.Note
	seen := map[[2]string]bool{}
	for _, note := range plan.NoteDetails {
		id := [2]string{note.Text, strings.Join(note.Objects, " ")}
		if !seen[id] && sees.Hidden(note.Objects...) == "" {
			notes = append(notes, note)
		}
		seen[id] = true
	}
	plannote.Set(plan.Plan, notes)
}
