//go:build e2e

package agent_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestUnknownOutcomesLeadToTheSameState(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h, started, gone := settled(t)
			dice := rand.New(rand.NewPCG(seed, 1))
			rolls := make(chan int, 4096) // several goroutines propose
			for range cap(rolls) {
				rolls <- dice.IntN(6)
			}
			close(rolls)
			twist := func(fsm.Entry) (bool, error) {
				switch <-rolls {
				case 1:
					return true, api.Errorf(api.CodeUnknown, "the answer was lost")
				case 2:
					return false, api.Errorf(api.CodeUnknown, "the question was lost")
				case 3:
					return false, noLeader()
				}
				return true, nil
			}
			h.log.twist.Store(&twist)
			h.wish()
			h.lead(started, gone)
		})
	}
}
