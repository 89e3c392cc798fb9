//go:build e2e

package hatest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/ha/hatest"
)

// TestConditionsThatAreDroppedAreMissed drops one condition at a time: every one
// of them is needed, and a run that lacks it shows that.
func TestConditionsThatAreDroppedAreMissed(t *testing.T) {
	t.Parallel()
	var missed []string
	for _, mutant := range hatest.Mutants() {
		caught := uint64(0)
		for try := range uint64(triesMax) {
			p, aimed := hatest.Aim(mutant, try)
			p.Mutant = mutant
			if r := hatest.Run(p); r.Violation != "" {
				caught = try + 1
				p.Mutant = ""
				if sound := hatest.Run(p); aimed && sound.Violation != "" {
					t.Errorf("%s: breaks a promise as it is: %s\n%s", mutant, sound.Violation, p)
				}
				missed = append(missed, fmt.Sprintf("%s (run %d)", mutant, caught))
				break
			}
		}
		if caught == 0 {
			t.Errorf("%s: not missed in %d runs", mutant, triesMax)
		}
	}
	t.Logf("%d of %d conditions are missed when they are dropped, with the run that broke a promise: %s", len(missed), len(hatest.Mutants()), strings.Join(missed, "; "))
}

func TestManyRunsWithStandbysKeepEveryPromise(t *testing.T) {
	t.Parallel()
	playStandbys(t, 60)
}
