package cluster_test

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
)

// inMemory is a log with the content of another one, whose writes take no time: the
// real disk of a busy machine may be too slow for a node to be ready.
func inMemory(t *testing.T, of raft.LogStore) raft.LogStore {
	t.Helper()
	out := raft.NewInmemStore()
	first, err := of.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, err := of.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	for i := first; i > 0 && i <= last; i++ {
		var entry raft.Log
		if err := errors.Join(of.GetLog(i, &entry), out.StoreLog(&entry)); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// quickDisk is attach with a log in memory.
func quickDisk(t *testing.T, f *faults, name string, cfg *cluster.Config) {
	f.attach(name, cfg)
	faulty := cfg.WrapLog
	cfg.WrapLog = func(store raft.LogStore) raft.LogStore { return faulty(inMemory(t, store)) }
}

// Row 4: of few writes one is no percentile. The first ones of a process, which
// make files, may be slow.
func TestRow04OneSlowWriteIsNoSlowDisk(t *testing.T) {
	t.Parallel()
	f := &faults{}
	c := start(t, 1, func(name string, cfg *cluster.Config) { quickDisk(t, f, name, cfg) })
	n := c.nodes[0]
	log := f.of(n.name)
	log.slow.Store(int64(2 * cluster.FsyncReadyMax))
	c.must(n, tenant("slow"))
	log.slow.Store(0)
	if p := n.Stats().FsyncP99; p <= cluster.FsyncReadyMax {
		t.Fatalf("the 99th percentile is %v: the test does not test", p)
	}
	if why := n.Unready(); len(why) > 0 {
		t.Errorf("after one slow write: %v", why)
	}
}
