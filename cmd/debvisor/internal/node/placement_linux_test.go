package node

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

func TestTheStatusDoesNotWaitForASlowSimulation(t *testing.T) {
	t.Parallel()
	var s survival
	view := fsm.New().Read()
	s.mu.Lock() // as another request's simulation does
	if _, err := s.within(t.Context(), view, time.Millisecond); err == nil {
		t.Error("got a result that nobody has computed")
	}
	s.mu.Unlock()
	if _, err := s.within(t.Context(), view, time.Hour); err != nil {
		t.Error(err)
	}
}

func TestTheQuorumIsKnownWithoutTheSimulation(t *testing.T) {
	t.Parallel()
	generator, err := fsmtest.NewGenerator(rand.New(rand.NewPCG(1, 2)))
	if err != nil {
		t.Fatal(err)
	}
	m, compared := fsmtest.NewMachine(), 0
	entry := generator.First()
	for range 500 {
		_, _, _ = m.Append(entry) // some entries are refused
		view := m.FSM.Read()
		var want []api.Survival
		for _, s := range place.New(pictureOf(view)).Survives() {
			want = append(want, api.Survival{Nodes: s.Nodes, Quorum: s.Quorum})
		}
		same := func(a, b api.Survival) bool {
			return a.Nodes == b.Nodes && a.Quorum == b.Quorum && !a.Known && !a.Survives
		}
		if got := quorumAlone(view); !slices.EqualFunc(got, want, same) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		compared += len(want)
		entry = generator.Next(view)
	}
	if compared == 0 {
		t.Error("the cluster never had two nodes")
	}
}
