package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

func TestAStopTakesASnapshotOnlyOfALongLog(t *testing.T) {
	t.Parallel()
	c := start(t, 1, func(_ string, cfg *cluster.Config) {
		cfg.SnapshotBytes = 128 << 10
		cfg.SnapshotEvery = time.Hour
	})
	n := c.waitLeader()
	n.PrepareRestart(t.Context())
	if index := n.Stats().Snapshot; index != 0 {
		t.Fatalf("a short log has a snapshot at %d", index)
	}
	var last fsm.Outcome
	for i := range 150 {
		last = c.must(n, tenant(fmt.Sprint("t", i)))
	}
	n.PrepareRestart(t.Context())
	c.eventually("the snapshot has the last entry", func() bool { return n.Stats().Snapshot >= last.Index })
	n.restart()
	if fsm.Tenants.Get(n.State().Read(), last.Key) == nil {
		t.Error("the last entry is missing after the start")
	}
}
