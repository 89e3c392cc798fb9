package node

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/fsm"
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
