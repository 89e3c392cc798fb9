package cluster_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
)

// TestANodeReachesItsPeersWhileItReadsItsState: whoever keeps guests alive meanwhile needs
// them. Open does not return before that has ended.
func TestANodeReachesItsPeersWhileItReadsItsState(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	n := c.nodes[2]
	self := n.Self()
	want := []string{c.nodes[0].Self().ID, c.nodes[1].Self().ID}
	slices.Sort(want)
	ended := false
	n.cfg.Opening = func(ctx context.Context, o cluster.Opening) {
		defer func() { <-ctx.Done(); ended = true }()
		slices.Sort(o.Voters)
		if o.Self != self || !slices.Equal(o.Voters, want) {
			t.Errorf("got %+v among %v, want %+v among %v", o.Self, o.Voters, self, want)
		}
		for _, id := range o.Voters {
			conn, err := o.Dial(t.Context(), id, cluster.ProtocolTunnel)
			if err != nil {
				t.Errorf("a voter is not reached: %v", err)
				continue
			}
			_ = conn.Close()
		}
		if _, err := o.Dial(t.Context(), "a-stranger", cluster.ProtocolTunnel); err == nil {
			t.Error("somebody is reached who is no member")
		}
	}
	n.restart()
	if !ended {
		t.Error("the node is open, and what was to end goes on")
	}
	c.ready(n)
}

// keepsVoters restarts a node with a file for the voters, and returns that once it is there.
func (c *testCluster) keepsVoters(n *node) string {
	c.t.Helper()
	n.cfg.VotersFile = filepath.Join(n.cfg.DataDir, "..", n.name+"-voters")
	n.restart()
	c.eventually("the voters are written down", func() bool {
		raw, _ := os.ReadFile(n.cfg.VotersFile)
		return json.Valid(raw)
	})
	return n.cfg.VotersFile
}

// awaited fails the test unless something happens in time.
func awaited(t *testing.T, what string, happened <-chan struct{}) {
	t.Helper()
	select {
	case <-happened:
	case <-time.After(time.Minute):
		t.Errorf("waited in vain until %s", what)
	}
}

// TestVotersThatWereWrittenDownYieldToThoseOfTheLog: the file may be some seconds old.
func TestVotersThatWereWrittenDownYieldToThoseOfTheLog(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	n := c.nodes[2]
	file := c.keepsVoters(n)
	for _, test := range []struct {
		text string // empty: as the node wrote it
		want []int  // how many voters each call is told of
	}{{"", []int{2}}, {`[{"id":"gone","address":"127.0.0.1:1"}]`, []int{1, 2}}, {`[{"id":`, []int{2}}} {
		n.kill()
		if test.text != "" {
			if err := os.WriteFile(file, []byte(test.text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var got []int
		n.cfg.Opening = func(_ context.Context, o cluster.Opening) { got = append(got, len(o.Voters)) }
		n.open()
		if !slices.Equal(got, test.want) {
			t.Errorf("with %q: got calls with %v voters, want %v", test.text, got, test.want)
		}
	}
}

// TestANodeThatCannotOpenItsStoresReachesItsPeersOnce: it is started again and again, and would keep
// the lease of a host that nobody manages.
func TestANodeThatCannotOpenItsStoresReachesItsPeersOnce(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	n := c.nodes[2]
	c.keepsVoters(n)
	n.kill()
	if err := os.WriteFile(filepath.Join(n.cfg.DataDir, "raft-stable.db"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	calls, cfg := 0, n.cfg
	cfg.Listener, cfg.Listen, cfg.Opening = nil, "127.0.0.1:0", func(context.Context, cluster.Opening) { calls++ }
	for range 3 {
		if s, err := cluster.Open(cfg); err == nil {
			_ = s.Shutdown(t.Context())
			t.Fatal("a damaged store was opened")
		}
	}
	if calls != 1 {
		t.Errorf("got %d calls in three starts, want 1", calls)
	}
}
