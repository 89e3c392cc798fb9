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

func TestALargeSnapshotIsFlushedInSteps(t *testing.T) {
	t.Parallel()
	const sizeMiB, unflushedMiBMax = 48, 32
	unflushedMiB := 0
	sink, err := start(t, 1, nil).nodes[0].WatchedSink(func() { unflushedMiB = 0 })
	if err != nil {
		t.Fatal(err)
	}
	piece := make([]byte, 1<<20)
	for range sizeMiB {
		unflushedMiB++
		if _, err := sink.Write(piece); err != nil {
			t.Fatal(err)
		}
		if unflushedMiB > unflushedMiBMax {
			t.Fatalf("%d MiB wait for a flush", unflushedMiB)
		}
	}
	if err := sink.Cancel(); err != nil {
		t.Fatal(err)
	}
}

// lateSnapshot is one of the leader's that is on its way to a follower, which has got entries since.
type lateSnapshot struct {
	*testCluster
	from, to *node
	meta     *raft.SnapshotMeta
	content  []byte
}

func sendLate(t *testing.T) lateSnapshot {
	t.Helper()
	c := start(t, 3, func(_ string, cfg *cluster.Config) { cfg.Timing, cfg.TrailingEntries = calmTiming(), 1 })
	leader := c.waitLeader()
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
	return lateSnapshot{c, leader, c.follower(), meta, raw}
}

// arrives offers the snapshot, and reports whether the follower has emptied its log for it.
func (s lateSnapshot) arrives(t *testing.T) (installed bool) {
	t.Helper()
	had, _ := s.to.Log().LastIndex()
	var answer raft.InstallSnapshotResponse
	err := raftFrom(t, s.from, s.to).InstallSnapshot(raft.ServerID(s.to.Self().ID), raft.ServerAddress(s.to.Self().Address), &raft.InstallSnapshotRequest{
		RPCHeader:       raft.RPCHeader{ProtocolVersion: 3, ID: []byte(s.from.Self().ID), Addr: []byte(s.from.Self().Address)},
		SnapshotVersion: s.meta.Version, Term: s.to.Stats().Term, LastLogIndex: s.meta.Index, LastLogTerm: s.meta.Term, Size: s.meta.Size,
		Configuration: raft.EncodeConfiguration(s.meta.Configuration), ConfigurationIndex: s.meta.ConfigurationIndex,
	}, &answer, bytes.NewReader(s.content))
	if err != nil || !answer.Success {
		t.Fatalf("the answer is %+v, %v", answer, err)
	}
	has, _ := s.to.Log().LastIndex()
	return has < had
}

// TestALateSnapshotTakesNoEntryAway: the leader has given it up and sent it again, and the node has
// acknowledged entries since.
func TestALateSnapshotTakesNoEntryAway(t *testing.T) {
	t.Parallel()
	s := sendLate(t)
	for _, when := range []string{"its log has the snapshot's last entry", "its log begins later"} {
		if s.arrives(t) {
			t.Fatalf("%s, and was emptied", when)
		}
		if err := s.to.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	s.must(s.from, tenant("last"))
	s.converged(s.nodes...)
}
