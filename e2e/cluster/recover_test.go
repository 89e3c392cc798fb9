//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestAClusterThatLostItsMajorityIsRecovered loses three of five nodes for good. Of the
// others the one that knows most goes on with all that was acknowledged, says so in its
// journal, and takes a new node. The other one may have entries that nobody ever
// committed: it forgets them, catches up, and votes again by itself once there are three.
func TestAClusterThatLostItsMajorityIsRecovered(t *testing.T) {
	t.Parallel()
	c := harness.Single(t)
	for i := 2; i <= 5; i++ {
		joins(t, c, c.Nodes[0], i)
	}
	vote(t, c.Nodes[0], 5)
	load := harness.StartLoad(t, c, 4)
	load.Grow(50, time.Minute)
	ahead := c.Leader()
	others := c.Others(ahead)
	end(t, others...)
	acked := load.Stop() // what was under way may stay in the log of the leader alone
	end(t, ahead)
	for _, n := range others {
		n.Start()
	}
	for _, n := range others {
		n.Ready(harness.ReadyTimeout)
	}
	last, lost := others[0], others[1:]
	c.Must("tenant", "create", "before", "--addr", last.Address)
	c.Converge(time.Minute, others...)
	end(t, others...)
	for _, n := range lost {
		if err := os.RemoveAll(n.DataDir()); err != nil {
			t.Fatal(err)
		}
	}
	knows, has := survivor(t, last), survivor(t, ahead)
	if knows.Term <= has.Term {
		t.Fatalf("%+v does not know more than %+v", knows, has)
	}
	t.Logf("%s goes on, whose log ends at %d of term %d; that of %s at %d of term %d", last.Name, knows.Index, knows.Term, ahead.Name, has.Index, has.Term)
	contains(t, harness.Run(t, nil, "recover", "--yes", "--reason", "three machines burnt", "--config", last.ConfigFile()), "only voter")
	for _, n := range []*harness.Node{last, ahead} {
		served(t, n)
		n.Ready(harness.ReadyTimeout)
	}
	c.Must("tenant", "show", "before", "--addr", last.Address)
	c.Must("tenant", "create", "after", "--addr", last.Address)
	contains(t, c.Must("audit", "list", "--verb", "cluster.recover", "--addr", last.Address, "-o", "json"), "three machines burnt")
	for _, n := range lost {
		c.Must("node", "confirm-off", n.Name, "--yes", "--addr", last.Address)
		c.Must("node", "remove", n.Name, "--yes", "--addr", last.Address)
	}
	// The recovery is done once: a later start goes on as any.
	if _, err := os.Stat(filepath.Join(last.DataDir(), "pending.json")); !os.IsNotExist(err) {
		t.Errorf("the recovery would be done again: %v", err)
	}
	left := []*harness.Node{last, ahead, joins(t, c, last, 6)}
	vote(t, last, 3)
	c.Converge(time.Minute, left...)
	c.Holds(c.Client(20*time.Second, left...), acked)
}

// served starts a node, and once more if it asks for that, as systemd does: Raft does not go on by itself
// where both logs end at the same entry, and were written in different terms.
func served(t *testing.T, n *harness.Node) {
	t.Helper()
	process, again := n.Start(), false
	harness.Until(t, harness.ReadyTimeout, n.Name+" answers", func() (bool, string) {
		select {
		case <-process.Ended():
			if said := contentOf(t, n.LogFile()); again || !bytes.Contains(said, []byte("exit_status=75")) {
				t.Fatalf("%s has ended", n.Name)
			}
			process, again = n.Start(), true
		default:
		}
		_, err := n.Status(time.Second)
		return err == nil, fmt.Sprint(err)
	})
}

// joins has a new node join through another one.
func joins(t *testing.T, c *harness.Cluster, through *harness.Node, i int) *harness.Node {
	t.Helper()
	n := c.Add(fmt.Sprint("node", i), beside(t, c, fmt.Sprint(i)))
	c.Must(append([]string{"join", token(t, c, "--addr", through.Address) + "@" + through.Address}, place(n)...)...)
	n.Start()
	n.Ready(harness.ReadyTimeout)
	return n
}

// votersOf is how many members vote.
func votersOf(status *api.ClusterStatus) (n int) {
	for _, m := range status.Members {
		if m.Voter {
			n++
		}
	}
	return n
}

// vote waits until so many nodes vote, as one of them says.
func vote(t *testing.T, of *harness.Node, want int) {
	t.Helper()
	harness.Until(t, 2*time.Minute, fmt.Sprint(want, " nodes vote"), func() (bool, string) {
		status, err := of.Status(10 * time.Second)
		if err != nil {
			return false, err.Error()
		}
		voters := votersOf(status)
		return voters == want, fmt.Sprintf("%d do: %s", voters, status.Summary)
	})
}

// end kills nodes at once, and waits until they are gone.
func end(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Gone(time.Minute)
	}
}

// survivor is what a node that does not run would bring back.
func survivor(t *testing.T, n *harness.Node) (s cluster.Survivor) {
	t.Helper()
	decode(t, harness.Run(t, nil, "recover", "--look", "-o", "json", "--config", n.ConfigFile()), &s)
	return s
}
