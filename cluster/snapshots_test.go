package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
)

// TestOwnSnapshotsAreNoInstalls: an install empties the log, and until an entry comes Raft takes the same
// snapshot at each look. A node that is cut off just then is not wedged.
func TestOwnSnapshotsAreNoInstalls(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.nodes[0]
	for range 10 {
		if err := n.Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	c.must(n, tenant("after"))
	select {
	case <-n.ended:
		t.Errorf("the node has ended: %v", n.fatal[0].Err)
	default:
	}
}

// TestHalfASnapshotIsRemovedAtTheNextStart: a node may die while it writes one, or removes an old one. The
// newest that has lost its description is neither.
func TestHalfASnapshotIsRemovedAtTheNextStart(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).nodes[0]
	if err := n.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	half := func(name string) string {
		dir := filepath.Join(n.cfg.DataDir, "snapshots", name)
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "state.bin"), []byte("half"), 0o600)); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	for _, name := range []string{"2-1700-1798224741011.tmp", "1-1-1798224741011"} {
		dir := half(name)
		n.restart()
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there: %v", name, err)
		}
	}
	n.kill()
	half("2-1700-1798224741011")
	refusesToStart(t, n, "a damaged snapshot")
}

// TestALateSnapshotTakesNoEntryAway: the leader has given it up and sent it again, and the node has
// acknowledged entries since.
func TestALateSnapshotTakesNoEntryAway(t *testing.T) {
	t.Parallel()
	c := start(t, 3, func(_ string, cfg *cluster.Config) { cfg.Timing, cfg.TrailingEntries = calmTiming(), 1 })
	leader, n := c.waitLeader(), c.follower()
	c.must(leader, tenant("before"))
	taken := leader.Raft().Snapshot()
	if err := taken.Error(); err != nil {
		t.Fatal(err)
	}
	meta, content, err := taken.Open()
	if err != nil {
		t.Fatal(err)
	}
	raw, err := io.ReadAll(content)
	if err := errors.Join(err, content.Close()); err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		c.must(leader, tenant(fmt.Sprint("after", i)))
	}
	c.converged(c.nodes...)
	for _, when := range []string{"its log has the snapshot's last entry", "its log begins later"} {
		had, _ := n.Log().LastIndex()
		var answer raft.InstallSnapshotResponse
		err := raftFrom(t, leader, n).InstallSnapshot(raft.ServerID(n.Self().ID), raft.ServerAddress(n.Self().Address), &raft.InstallSnapshotRequest{
			RPCHeader:       raft.RPCHeader{ProtocolVersion: 3, ID: []byte(leader.Self().ID), Addr: []byte(leader.Self().Address)},
			SnapshotVersion: meta.Version, Term: n.Stats().Term, LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
			Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
		}, &answer, bytes.NewReader(raw))
		if has, _ := n.Log().LastIndex(); err != nil || !answer.Success || has < had {
			t.Fatalf("%s: the log ended at %d and ends at %d; the answer is %+v, %v", when, had, has, answer, err)
		}
		if err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c.must(leader, tenant("last"))
	c.converged(c.nodes...)
}

// TestANodeThatDiedOverAnInstallGoesOn: the snapshot is on its disk before the old log is gone, and
// what the leader sends next does not follow on that log.
func TestANodeThatDiedOverAnInstallGoesOn(t *testing.T) {
	t.Parallel()
	for _, form := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			c := start(t, 3, func(_ string, cfg *cluster.Config) { cfg.LogStore = form })
			lag := c.follower()
			lag.kill()
			leader := c.waitLeader()
			for i := range 10 {
				c.must(leader, tenant(fmt.Sprint("t", i)))
			}
			if err := leader.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := os.CopyFS(filepath.Join(lag.cfg.DataDir, "snapshots"), os.DirFS(filepath.Join(leader.cfg.DataDir, "snapshots"))); err != nil {
				t.Fatal(err)
			}
			leader.restart()   // it would go on where the old log ends
			for i := range 2 { // the second start reads what the first has made of the log
				lag.restart()
				c.must(c.waitLeader(), tenant(fmt.Sprint("after", i)))
				c.converged(c.nodes...)
			}
		})
	}
}
