package service_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm/fsmtest"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

type seesNothing struct{ service.Caller }

func (seesNothing) Sees(string, string) bool { return false }

func TestBookkeepingAndHiddenNotesLeaveAPlanLast(t *testing.T) {
	generator, err := fsmtest.NewGenerator(rand.New(rand.NewPCG(1, 1)))
	if err != nil {
		t.Fatal(err)
	}
	machine := fsmtest.NewMachine()
	if _, _, err := machine.Append(generator.First()); err != nil {
		t.Fatal(err)
	}
	plan := &service.Plan{Before: machine.FSM.Read(), After: machine.FSM.Read(), Plan: &api.Plan{
		Changes:   []api.Change{{Kind: api.KindAPIKey, Key: "root"}, {Kind: api.KindNode, Key: "n0"}},
		Revisions: map[string]uint64{"node/n0": 1},
	}}
	hides := func(_ service.Caller, plan *service.Plan) error {
		plan.HideWithRevisions(func(c api.Change) bool { return c.Kind == api.KindNode })
		return nil
	}
	explains := func(_ service.Caller, plan *service.Plan) error {
		own := plannote.Warning("test", "%d rows", len(plan.Changes)).On(api.KindAPIKey, "root")
		plan.Add(own, own, plannote.Info("test", "hidden").On(api.KindAPIKey, "root").On(api.KindNode, "n0"))
		return nil
	}
	services := service.List{{PlanNotes: hides}, {PlanNotes: explains}}
	if err := services.PlanNotes(seesNothing{}, plan); err != nil {
		t.Fatal(err)
	}
	if len(plan.Changes) != 1 || len(plan.Revisions) != 0 {
		t.Errorf("rows %v, revisions %v", plan.Changes, plan.Revisions)
	}
	if len(plan.NoteDetails) != 1 || !slices.Equal(plan.Notes, []string{"warning: 2 rows"}) {
		t.Errorf("notes %q, details %v", plan.Notes, plan.NoteDetails)
	}
}

func (seesNothing) Context() context.Context { return context.Background() }
