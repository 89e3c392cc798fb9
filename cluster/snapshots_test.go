package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
)

// TestOwnSnapshotsAreNoInstalls: an install empties the log, and until an entry comes Raft takes the same
// snapshot at each look. A node that is cut off just then is not wedged.
func TestOwnSnapshotsAreNoInstalls(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.nodes[0]
	for range 10 {
		if err := n.SnapshotAgain(); err != nil {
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

// TestHalfASnapshotIsRemovedAtTheNextStart: each death in the middle of one would cost as much of the disk.
func TestHalfASnapshotIsRemovedAtTheNextStart(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).nodes[0]
	half := filepath.Join(n.cfg.DataDir, "snapshots", "2-17-1798224741011.tmp")
	if err := os.MkdirAll(half, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(half, "state.bin"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.restart()
	if _, err := os.Stat(half); !os.IsNotExist(err) {
		t.Errorf("it is still there: %v", err)
	}
}
