//go:build e2e

package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/cluster"
)

// Row 4: a node whose disk is slow says so, serves all the same, and is ready
// again once enough writes were quick.
func TestRow04ASlowDiskMakesANodeUnready(t *testing.T) {
	t.Parallel()
	f := &faults{}
	c := start(t, 1, func(name string, cfg *cluster.Config) { quickDisk(t, f, name, cfg) })
	n := c.nodes[0]
	slow := func() bool {
		return slices.ContainsFunc(n.Unready(), func(why string) bool { return strings.HasPrefix(why, "the disk is slow") })
	}
	written := 0
	write := func() { c.must(n, tenant(fmt.Sprint("t", written))); written++ }
	c.eventually("it is ready", func() bool { write(); return !slow() })
	log := f.of(n.name)
	for written < 2*cluster.FsyncReadyMin {
		write()
	}
	log.slow.Store(int64(cluster.FsyncReadyMax + cluster.FsyncReadyMax/2))
	c.eventually("it is not ready", func() bool { write(); return slow() })
	if p := n.Stats().FsyncP99; p <= cluster.FsyncReadyMax {
		t.Errorf("unready at %v, which is allowed", p)
	}
	log.slow.Store(0)
	c.eventually("it is ready again", func() bool { write(); return !slow() })
}
