//go:build e2e

package planner_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/balance/planner"
)

// daily is busy for some hours of each day, with noise of 30% and rare spikes.
func (w *world) daily(random *rand.Rand, cpus float64, from, hours int) func() float64 {
	return func() float64 {
		switch {
		case random.IntN(200) == 0:
			return 2 * cpus
		case (w.now.Hour()-from+24)%24 >= hours:
			return cpus / 10
		}
		return cpus * (0.7 + 0.6*random.Float64())
	}
}

// passWeek changes the leader once. No VM may move twice, and none after the third day.
func (w *world) passWeek() (lastDay int) {
	w.pass(3 * day)
	settled := len(w.moves)
	w.pass(day)
	w.planner = planner.New(picture)
	w.pass(2 * day)
	lastDay = w.pass(day)
	moved := map[string]bool{}
	for _, m := range w.moves {
		moved[m.vm] = true
	}
	if len(moved) != len(w.moves) || len(w.moves) != settled {
		w.Errorf("%d moves in three days, and in all: %+v", settled, w.moves)
	}
	return lastDay
}

func TestAWeekOfOfficeHoursAndBatchJobsSettles(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t, 4)
			for range 10 {
				w.start("n1", w.daily(random, 6+8*random.Float64(), 7+random.IntN(3), 9), api.VM{})
				w.start("n2", w.daily(random, 6+8*random.Float64(), 21+random.IntN(3), 6), api.VM{})
				w.start("n3", w.daily(random, 2+4*random.Float64(), 0, 24), api.VM{})
			}
			w.configure(func(c *api.Config) { c.Balance = api.Off })
			before := w.pass(day)
			w.configure(func(c *api.Config) { c.Balance = api.BalanceAuto })
			after := w.passWeek()
			t.Logf("%d moves; minutes of overload per day: %d before, %d after", len(w.moves), before, after)
			if after >= before/10 {
				t.Error("the overload remains")
			}
		})
	}
}

// Judged by the last minutes alone, other VMs would flee from these two every twelve hours.
func TestAWeekOfAlternatingLoadDoesNotOscillate(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 0))
	w := newWorld(t, 2)
	w.start("n1", w.daily(random, 45, 0, 12), pinned("n1"))
	w.start("n2", w.daily(random, 45, 12, 12), pinned("n2"))
	for range 10 {
		w.start("n1", steady(4), api.VM{})
		w.start("n2", steady(4), api.VM{})
	}
	w.passWeek()
	t.Logf("%d moves", len(w.moves))
}
