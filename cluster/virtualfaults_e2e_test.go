//go:build e2e && !race

package cluster_test

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/measure"
)

// Whole nodes with the real Raft, on a simulated network and clock: whatever is cut
// off, slow, or without power, and when, equal indexes mean equal states, a term has
// one leader, no read is stale, and nothing is lost or done twice.
func TestVirtualNodesLoseNothing(t *testing.T) {
	t.Parallel()
	first, seeds := uint64(1), uint64(virtualSeeds)
	if text := os.Getenv(virtualFirst); text != "" { // plays one again, or goes on
		first, _ = strconv.ParseUint(text, 10, 64)
	}
	if text := os.Getenv("DEBVISOR_VIRTUAL_SEEDS"); text != "" {
		seeds, _ = strconv.ParseUint(text, 10, 64)
	}
	met := map[string]int{}
	var writes, reads, terms int
	var slowest time.Duration
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			size := 3 + 2*int(seed%4/3) // one in four has five nodes
			inBubble(t, size, seed, settingsOf(seed), func(v *virtual) {
				run := v.chaos(seed, virtualChaos)
				writes, reads, terms, slowest = writes+run.writes, reads+int(run.reads.Load()), terms+run.terms, max(slowest, run.healed)
				for name, times := range run.faults {
					met[name] += times
				}
				if most := healedWithin(seed); run.healed > most {
					t.Errorf("no write for %v after all faults had ended, want one within %v", run.healed, most)
				}
			})
		})
		if t.Failed() {
			break
		}
	}
	t.Logf("%d seeds from %d, %v of each: %d writes, %d reads, %d terms with a leader, writes again %v after all faults at most",
		seeds, first, virtualChaos, writes, reads, terms, slowest.Round(time.Millisecond))
	t.Logf("faults that were met: %s", measure.List(met, ""))
	for _, fault := range virtualFaults {
		if met[fault.name] == 0 && seeds >= virtualSeeds && !t.Failed() {
			t.Errorf("no run met this: %s", fault.name)
		}
	}
	if !t.Failed() && (writes == 0 || reads == 0 || terms < int(seeds)) {
		t.Error("the runs were blind")
	}
}
