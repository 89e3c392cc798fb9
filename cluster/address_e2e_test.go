//go:build e2e

package cluster_test

import (
	"testing"

	"github.com/hashicorp/go-hclog"
)

// Before a node hears what is committed it has no rows of the others. It finds
// them by Raft's own configuration, and does not complain about each attempt.
func TestANodeWithoutStateFindsTheOthersQuietly(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	for _, n := range c.nodes {
		n.kill()
	}
	said := &lines{}
	first := c.nodes[0]
	first.cfg.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: said})
	first.restart()
	c.eventually("it asked for votes", func() bool { return len(said.matching("failed to make request")) > 3 })
	if found := said.matching("unable to get address"); len(found) > 0 {
		t.Errorf("it complains %d times: %s", len(found), found[0])
	}
	if first.Stats().Applied != 0 {
		t.Fatal("it has rows: the test does not test")
	}
	c.nodes[1].restart()
	c.ready(c.nodes[1])
	c.must(c.nodes[1], tenant("after"))
}
