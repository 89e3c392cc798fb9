package standbystate_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

var point = &api.StandbyPoint{}

// possibleRows has every possible combination of the fields that decide the state.
func possibleRows() (rows []*api.LocalStandby) {
	edits := []func(*api.LocalStandby){
		func(s *api.LocalStandby) { s.Held = point },
		func(s *api.LocalStandby) { s.Next = point },
		func(s *api.LocalStandby) { s.Writing = true },
		func(s *api.LocalStandby) { s.Error = "disk full" },
		func(s *api.LocalStandby) { s.Damaged = "block 7" },
		func(s *api.LocalStandby) { s.Unrepairable = true },
	}
	for bits := range 1 << len(edits) {
		s := &api.LocalStandby{Node: "n2"}
		for i, edit := range edits {
			if bits&(1<<i) != 0 {
				edit(s)
			}
		}
		if standbystate.Check(s) == nil {
			rows = append(rows, s)
		}
	}
	return rows
}

// The logs of cluster versions 3 and 4 depend on these results.
func TestStoredFieldsKeepTheirMeaning(t *testing.T) {
	states := map[standbystate.State]bool{}
	for _, s := range possibleRows() {
		state := standbystate.Of(s)
		states[state] = true
		advancing := s.Next != nil && s.Error == ""
		for name, c := range map[string]struct{ got, want bool }{
			"Advancing":       {state.Advancing(), advancing},
			"Partial":         {state.Partial(), s.Writing && !advancing},
			"Mixed":           {state.Mixed(), s.Writing},
			"Complete":        {state.Complete(), s.Held != nil && !s.Writing},
			"Usable":          {state.Usable(), s.Held != nil && !s.Writing && s.Damaged == ""},
			"NeedsNewVolumes": {state.NeedsNewVolumes(), s.Unrepairable || s.Writing && s.Next == nil},
		} {
			if c.got != c.want {
				t.Errorf("%v: %s is %t", state, name, c.got)
			}
		}
	}
	if len(states) != 6*4 {
		t.Errorf("not every phase occurs with every copy: %v", states)
	}
}

func TestImpossibleCombinationsAreFound(t *testing.T) {
	for name, s := range map[string]api.LocalStandby{
		"a point without a node":         {Held: point},
		"two rounds at once":             {Node: "n2", Round: &api.StandbyRound{}, Next: point},
		"a round onto abandoned volumes": {Node: "n2", Round: &api.StandbyRound{}, Writing: true},
		"overwritten but usable":         {Node: "n2", Held: point, Overwritten: 7},
		"a migration onto blank volumes": {Node: "n2", Next: point, Writing: true, Overwritten: 7},
		"damage without a point":         {Node: "n2", Damaged: "block 7"},
		"a failed repair without damage": {Node: "n2", Held: point, Unrepairable: true},
	} {
		if standbystate.Check(&s) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

func TestMixedVolumesNeverCountAsUnchangedOrVerified(t *testing.T) {
	for _, before := range possibleRows() {
		for _, after := range possibleRows() {
			from := standbystate.Of(before)
			to := standbystate.Of(after)
			if from.Mixed() && to.Phase != standbystate.Idle && from.LeadsTo(to) && (!to.Mixed() || to.Copy != from.Copy) {
				t.Errorf("%v leads to %v", from, to)
			}
		}
	}
}
