//go:build soak

package cluster_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// soakFault is how long a fault of the network lasts at most: longer than every timeout
// between nodes.
const soakFault = 15 * time.Second

// soakRounds are repeated in turn. Each returns how many operations were checked, and how often
// which fault was met while they went on.
var soakRounds = []struct {
	name     string
	machines int // on a network of their own
	run      func(*testing.T) (operations int, met map[string]int)
}{
	{"nodes are killed and paused", 0, killedAndPaused},
	{"members change", mostMembers, changingMembers},
	{"the network is bad", 3, func(t *testing.T) (int, map[string]int) { return badNetwork(t, 3, soakFault) }},
	{"the network of five nodes is bad", 5, func(t *testing.T) (int, map[string]int) { return badNetwork(t, 5, soakFault) }},
}

// TestSoakHTTPStaysLinearizable repeats the linearizability tests, each round on
// a cluster of its own with a history of its own, until DEBVISOR_SOAK (a
// duration) has passed.
func TestSoakHTTPStaysLinearizable(t *testing.T) {
	harness.Isolated(t, func(t *testing.T) {
		lasting, err := time.ParseDuration(os.Getenv("DEBVISOR_SOAK"))
		if err != nil {
			t.Fatalf("DEBVISOR_SOAK is no duration: %v; run it with: make soak SOAKTIME=1h", err)
		}
		allOperations, allFaults := 0, 0
		defer func() { t.Logf("NOTE: %d operations under %d faults are linearizable", allOperations, allFaults) }()
		for began, i := time.Now(), 0; i < len(soakRounds) || time.Since(began) < lasting; i++ {
			round := soakRounds[i%len(soakRounds)]
			operations, faults := 0, 0
			if !t.Run(fmt.Sprintf("%d %s", i+1, round.name), func(t *testing.T) {
				t.Cleanup(func() { unplug(t, round.machines) }) // after all others
				var met map[string]int
				operations, met = round.run(t)
				for _, times := range met {
					faults += times
				}
			}) {
				return
			}
			allOperations, allFaults = allOperations+operations, allFaults+faults
		}
	})
}

// unplug takes away the network of a site, so that the next one can be made.
func unplug(t *testing.T, machines int) {
	t.Helper()
	if machines == 0 {
		return
	}
	for i := range machines {
		harness.IP(t, "link", "delete", cable(i))
		harness.IP(t, "netns", "delete", netns(i))
	}
	harness.IP(t, "link", "delete", "hub")
}
