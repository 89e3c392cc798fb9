package risk_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/all"
	"github.com/debvisor/debvisor/internal/service/risk"
)

var (
	seeds   = flag.Uint64("seeds", 3, "number of random logs")
	repeats = flag.Int("repeats", 2, "comparisons in each log for edits with the same operation and kinds")
)

const (
	logEntries = 3000
	editEvery  = 250 // entries between two rounds of edits
)

// admin may read everything.
type admin struct {
	service.Caller
	services service.List
	now      time.Time
}

func (admin) Context() context.Context             { return context.Background() }
func (admin) Sees(string, string) bool             { return true }
func (admin) TenantBound() bool                    { return false }
func (admin) HasDenyRules() bool                   { return false }
func (admin) Require(api.RequiredPermission) error { return nil }
func (admin) Decide(authz.Verb, string, *api.Meta) authz.Decision {
	return authz.Decision{Allowed: true}
}
func (a admin) CurrentOwner(*fsm.View, *api.Owner) service.Caller  { return a }
func (a admin) RecordedOwner(*fsm.View, *api.Owner) service.Caller { return a }
func (a admin) Services() service.List                             { return a.services }
func (a admin) Now() time.Time                                     { return a.now }

func (a admin) Evidence(_ context.Context, view *fsm.View) *service.Evidence {
	return &service.Evidence{View: view, Now: a.now, Authority: a}
}

func TestTheNarrowComparisonFindsWhatTheWholeOneFinds(t *testing.T) {
	edits := &randomEdits{t: t, services: all.Services(), kinds: map[string]bool{}, narrowOps: map[string]bool{}}
	for seed := range *seeds {
		edits.run(seed)
	}
	for _, kind := range api.Kinds() {
		if kind.UserEdits && !edits.kinds[kind.Name] {
			t.Errorf("no edit has changed a %s", kind.Name)
		}
	}
	if !edits.narrowOps["image.delete"] && !edits.narrowOps["secret.delete"] {
		t.Error("every deletion of an image or a secret has compared the whole cluster")
	}
	t.Logf("%d narrow comparisons, %d about lost disks, with %d risks", edits.narrow, edits.lostDisks, edits.risks)
	if edits.lostDisks == 0 {
		t.Error("no narrow comparison was about a VM with lost disks")
	}
	if edits.risks == 0 {
		t.Error("no narrow comparison had a risk to find")
	}
}

type randomEdits struct {
	t             *testing.T
	services      service.List
	kinds         map[string]bool // that were edited
	compared      map[string]int  // in this log, by operation and kinds
	narrowOps     map[string]bool
	narrow, risks int
	lostDisks     int // narrow comparisons about a VM that needs a recovery
}

// run plans every operation of users in many states of one random log.
func (r *randomEdits) run(seed uint64) {
	generator, err := fsmtest.NewGenerator(rand.New(rand.NewPCG(seed, 1)))
	if err != nil {
		r.t.Fatal(err)
	}
	r.compared = map[string]int{}
	machine := fsmtest.NewMachine()
	ops := slices.DeleteFunc(fsm.Ops(), func(op string) bool { return !machine.FSM.Users(op) })
	entry := generator.First()
	for i := range logEntries {
		if _, _, err := machine.Append(entry); err != nil {
			r.t.Fatal(err)
		}
		if i%editEvery == editEvery-1 {
			for _, op := range ops {
				r.compare(seed, machine.FSM, generator.Make(machine.FSM.Read(), op))
			}
		}
		entry = generator.Next(machine.FSM.Read())
	}
}

func (r *randomEdits) compare(seed uint64, state *fsm.FSM, edit fsm.Entry) {
	if !state.Users(edit.Op) { // the generator has made a prerequisite instead
		return
	}
	rows, after, err := state.Plan([]fsm.Entry{edit})
	if err != nil {
		if api.CodeOf(err) == api.CodeInternal {
			r.t.Fatal(err)
		}
		return
	}
	var changed []string
	for _, change := range rows.Changes {
		r.kinds[change.Kind] = true
		changed = append(changed, change.Kind)
	}
	reader := admin{services: r.services, now: edit.Time}
	plan := &service.Plan{Plan: rows, Before: state.Read(), After: after, Foresee: state.Foresee,
		Fates: func(*fsm.View) ([]api.Fate, error) { return nil, nil }}
	slices.Sort(changed)
	changed = slices.Compact(changed)
	shape := fmt.Sprint(edit.Op, changed, risk.LostDisks(plan))
	if len(changed) == 0 || r.compared[shape] == *repeats || !risk.Narrow(plan) {
		return
	}
	r.compared[shape]++
	want := risk.Compare(reader, plan, true)
	r.narrow++
	if risk.LostDisks(plan) {
		r.lostDisks++
	}
	r.narrowOps[edit.Op] = true
	r.risks += len(want)
	if len(want) == 0 {
		return
	}
	got := risk.Compare(reader, plan, false)
	for _, one := range want {
		if !slices.Contains(got, one) {
			r.t.Errorf("seed %d, index %d: %s changes %v, and the narrow comparison misses %+v", seed, rows.Index, edit.Op, changed, one)
		}
	}
}
