//go:build e2e && planted && !race

package cluster_test

import (
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"
)

// plantedBugs are what a test has to find, how it is run, and what it then says.
var plantedBugs = []struct{ bug, test, says string }{
	{"a leader serves before its barrier", "VirtualRow10", "misses"},
	{"a read is not confirmed", "VirtualRow02", "misses"},
	{"old answers confirm a read", "VirtualRow02", "misses"},
	{"a read does not wait for its index", "VirtualNodes", "misses"},
	{"a repetition is another request", "VirtualNodes", "already exists|changed at"},
	{"heartbeats pass the main loop by", "VirtualRow01", "says that it is of term"},
	{"votes are forgotten", "VirtualNodes", "lead in term|log not found|another state|is lost"},
	{"votes are forgotten", "PowerLossAtAnyWrite", "is back in|is forgotten|the votes"},
	{lyingDisk, "VirtualNodes", "the audit log has records|an old copy|is lost|another state|misses"},
	{"a conflicting tail is kept", "VirtualRow03", "does not follow|no write"},
	{"a leader that commits nothing goes on", "VirtualRow06", "no write got through"},
}

// A test that finds nothing proves nothing: each of these bugs, planted alone, is
// found within ten seeds.
func TestPlantedBugsAreFound(t *testing.T) {
	t.Parallel()
	for _, b := range plantedBugs {
		t.Run(b.bug+" "+b.test, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(os.Args[0], "-test.run="+b.test, "-test.failfast", "-test.timeout=5m", "-test.parallel=1")
			cmd.Env = append(os.Environ(), "DEBVISOR_PLANTED="+b.bug, "DEBVISOR_VIRTUAL_SEEDS=10")
			began := time.Now()
			out, err := cmd.CombinedOutput()
			found := regexp.MustCompile(".*(" + b.says + ").*").Find(out)
			if err == nil || found == nil {
				t.Fatalf("%s does not find it (%v):\n%.3000s", b.test, err, out)
			}
			t.Logf("%s found it after %v: %s", b.test, time.Since(began).Round(time.Second), found)
		})
	}
}
