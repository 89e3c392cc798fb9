package cluster_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
)

// Rows 4, 6, 7 and 16: what was measured, or keeps a hung disk from hiding, is
// what nodes run with.
func TestRow16RaftRunsWithWhatWasMeasured(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).nodes[0]
	r := n.RaftSettings()
	if r.MaxAppendEntries != 256 || !r.BatchApplyCh || r.ShutdownOnRemove {
		t.Errorf("entries of one append %d, batches %v, stops by itself when removed %v", r.MaxAppendEntries, r.BatchApplyCh, r.ShutdownOnRemove)
	}
	if most := 500 * time.Millisecond; r.HeartbeatTimeout > most || r.ElectionTimeout > most || r.LeaderLeaseTimeout > most {
		t.Errorf("heartbeat %v, election %v, lease %v: no more than %v", r.HeartbeatTimeout, r.ElectionTimeout, r.LeaderLeaseTimeout, most)
	}
	if r.SnapshotThreshold == 0 || r.TrailingLogs == 0 {
		t.Error("no snapshot is taken by count")
	}
	if _, err := n.Transport().AppendEntriesPipeline("n", "127.0.0.1:1"); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Errorf("entries are sent before those ahead of them are answered: %v", err)
	}
	if _, ok := n.Log().(*raft.LogCache); !ok {
		t.Errorf("the log is a %T and has no cache", n.Log())
	}
	if m, ok := n.Log().(raft.MonotonicLogStore); !ok || !m.IsMonotonic() {
		t.Error("raft is not told that the log is monotonic")
	}
}

// Row 16: a commit costs one fsync of the write-ahead log, and neither it nor
// the votes carry a list of free pages with them.
func TestRow16TheLogIsAWriteAheadLog(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.nodes[0]
	c.must(n, tenant("t"))
	n.kill()
	segments, err := filepath.Glob(filepath.Join(n.cfg.DataDir, "raft-wal", "*.wal"))
	if err != nil || len(segments) == 0 {
		t.Errorf("no segment of a write-ahead log: %v", err)
	}
	if _, err := os.Stat(filepath.Join(n.cfg.DataDir, "raft-log.db")); !os.IsNotExist(err) {
		t.Errorf("a log in bbolt: %v", err)
	}
	err = filepath.WalkDir(n.cfg.DataDir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && (d.Name() == "raft-stable.db" || d.Name() == "raft-log.db") && keepsFreelist(t, path) {
			t.Errorf("%s keeps its list of free pages on disk", d.Name())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// keepsFreelist reads where the newest meta page of a bbolt file says that the
// list of free pages is (bbolt, internal/common/meta.go and page.go).
func keepsFreelist(t *testing.T, path string) bool {
	t.Helper()
	const header, freelistAt, txidAt, none = 16, 32, 48, ^uint64(0)
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	pageSize := uint64(binary.NativeEndian.Uint32(raw[header+8:]))
	if binary.NativeEndian.Uint32(raw[header:]) != 0xED0CDAED || pageSize < 1024 {
		t.Fatalf("%s is no bbolt file as this test knows them", path)
	}
	first, second := raw[header:], raw[pageSize+header:]
	newest := first
	if binary.NativeEndian.Uint64(second[txidAt:]) > binary.NativeEndian.Uint64(first[txidAt:]) {
		newest = second
	}
	return binary.NativeEndian.Uint64(newest[freelistAt:]) != none
}

// Row 16: a log that has grown by size is shortened long before it has by count.
func TestRow16SnapshotsAreTakenBySize(t *testing.T) {
	t.Parallel()
	c := start(t, 1, func(_ string, cfg *cluster.Config) {
		cfg.SnapshotBytes, cfg.SnapshotEvery = 16<<10, 10*time.Millisecond
	})
	n := c.nodes[0]
	for i := range 200 {
		c.must(n, tenant(fmt.Sprint("t", i)))
	}
	c.eventually("a snapshot is taken", func() bool { return n.Stats().Snapshot != 0 })
	if r := n.RaftSettings(); r.SnapshotThreshold < 10*n.Raft().LastIndex() {
		t.Errorf("a snapshot is due every %d entries: the test does not test", r.SnapshotThreshold)
	}
}
