//go:build e2e

package cluster_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestHTTPIsLinearizableOnABadNetwork checks the same on a network that is cut in every way,
// loses packets and is slow, with clients that reach every node all the time, those that are
// cut off too.
func TestHTTPIsLinearizableOnABadNetwork(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) { badNetwork(t, 3, 2500*time.Millisecond) })
}

// shortLog has a node take a snapshot every second or so under load, and keep so little behind it that
// one which was away is sent a snapshot: faults meet both.
const shortLog = `
raft {
  snapshot_threshold = 128
  snapshot_interval  = "500ms"
  trailing_logs      = 64
}
`

// badNetwork breaks everything between so many machines once, each for so long at most. It
// returns how many operations were checked.
func badNetwork(t *testing.T, machines int, longest time.Duration) (operations int, met map[string]int) {
	s := makeSiteWith(t, machines, nil, func(s *site, i int) { s.Nodes[i].Append(shortLog) })
	b := newBreaker(s, longest)
	operations = linearizable(t, s.Cluster, func() []*harness.Node {
		b.lagsBehind()
		b.everything()
		return s.Nodes
	}, movedVM)
	metSnapshots(t, s.Cluster)
	return operations, b.met
}

// What Raft logs of snapshots.
var snapshotTaken, snapshotInstalled = []byte("snapshot complete up to"), []byte("Installed remote snapshot")

// lagsBehind keeps a node away until no log of another has the entries that it lacks, however few
// were written during the other faults.
func (b *breaker) lagsBehind() {
	b.t.Helper()
	const taken = 3 // the first may have begun before, and the second be of entries that it has
	away := b.victim()
	away.Kill()
	before := map[*harness.Node]int{}
	for _, n := range b.Others(away) {
		before[n] = bytes.Count(logOf(b.t, n), snapshotTaken)
	}
	for n, had := range before {
		harness.Until(b.t, time.Minute, "the log is cut", func() (bool, string) {
			return bytes.Count(logOf(b.t, n), snapshotTaken) >= had+taken, n.Name
		})
	}
	away.Start()
	const name = "a node lags behind all logs"
	b.met[name]++
	b.recovers(name)
}

// metSnapshots fails the test unless nodes took snapshots, and were sent some.
func metSnapshots(t *testing.T, c *harness.Cluster) {
	t.Helper()
	taken, installed := 0, 0
	for _, n := range c.Nodes {
		raw := logOf(t, n)
		taken += bytes.Count(raw, snapshotTaken)
		installed += bytes.Count(raw, snapshotInstalled)
	}
	t.Logf("NOTE: meanwhile nodes took %d snapshots, and were sent %d", taken, installed)
	if taken == 0 || installed == 0 {
		t.Error("the faults met no snapshot that was taken, or none that was sent")
	}
}

// logOf is what a node has logged in all its starts; empty: it never ran.
func logOf(t *testing.T, n *harness.Node) []byte {
	t.Helper()
	raw, err := os.ReadFile(n.LogFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return raw
}

var electionWon = regexp.MustCompile(`election won: term=(\d+)`)

// oneLeaderATerm reads in the logs of all nodes who has won which election.
func oneLeaderATerm(t *testing.T, c *harness.Cluster) {
	t.Helper()
	leader := map[string]string{}
	for _, n := range c.Nodes {
		for _, found := range electionWon.FindAllSubmatch(logOf(t, n), -1) {
			term := string(found[1])
			if leader[term] != "" {
				t.Errorf("%s and %s were elected in term %s", leader[term], n.Name, term)
			}
			leader[term] = n.Name
		}
	}
	if len(leader) == 0 {
		t.Error("no log says who was elected")
	}
	t.Logf("%d terms had a leader, and each had one", len(leader))
}

// epochsGrow follows a journal: terms never fall, nor do the epochs of nodes.
type epochsGrow struct {
	t    *testing.T
	term uint64
}

func (e *epochsGrow) see(r *api.Record) {
	e.t.Helper()
	if r.Term < e.term {
		e.t.Errorf("entry %d is of term %d, after one of term %d", r.Index, r.Term, e.term)
	}
	e.term = r.Term
	for _, change := range r.Changes {
		if change.Kind != api.KindNode || change.Action() != "update" {
			continue
		}
		var before, after api.Node
		if err := errors.Join(json.Unmarshal(change.Before, &before), json.Unmarshal(change.After, &after)); err != nil {
			e.t.Errorf("entry %d: %v", r.Index, err)
		}
		if after.Epoch < before.Epoch {
			e.t.Errorf("entry %d takes %s from epoch %d back to %d", r.Index, change.Key, before.Epoch, after.Epoch)
		}
	}
}
