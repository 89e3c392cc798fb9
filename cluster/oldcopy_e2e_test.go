//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// TestAnOlderCopyOfANodeIsRefused sets a voter back, as a snapshot of its machine
// does. It has forgotten votes and entries that it acknowledged, so it takes part in
// nothing: also when the others were started anew meanwhile and only have what it
// signed. A node that was merely away goes on.
func TestAnOlderCopyOfANodeIsRefused(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	n := c.nodes[2]
	n.kill()
	older := t.TempDir()
	if err := os.CopyFS(older, os.DirFS(n.cfg.DataDir)); err != nil {
		t.Fatal(err)
	}
	n.restart()
	for i := range 20 {
		c.must(n, tenant(fmt.Sprint("since-", i)))
	}
	c.eventually("the node has signed its journal", func() bool { return n.Checkpoint(t.Context()) == nil })
	reached := n.State().Index()
	c.eventually("the leader has heard how far the node is", func() bool {
		for _, h := range c.waitLeader().Health() {
			if h.ID == n.Self().ID && h.Applied >= reached {
				return true
			}
		}
		return false
	})
	n.restart() // it was away, no more
	c.ready(n)
	n.kill()
	newer := n.cfg.DataDir
	n.cfg.DataDir = older
	refused := func(what string) {
		t.Helper()
		if err := refusesToStart(t, n, what); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "is an old copy") {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("an older copy")
	for _, other := range c.nodes[:2] {
		other.restart()
	}
	c.nodes = c.nodes[:2]
	c.must(c.waitLeader(), tenant("after"))
	refused("an older copy, and the others have only what it signed")
	n.cfg.DataDir = newer
	n.open()
	c.ready(n)
	c.converged(c.nodes[0], n)
}
