//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestAllNodesGetOtherAddresses one after the other, as docs/guide/nodes.md has it. Then all are
// off at once, and find each other.
func TestAllNodesGetOtherAddresses(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	healthy := func(asked *harness.Node) {
		t.Helper()
		harness.Until(t, time.Minute, "all are healthy", func() (bool, string) {
			status, err := asked.Status(5 * time.Second)
			return err == nil && status.Healthy && len(status.Members) == 3, fmt.Sprintf("%+v, %v", status, err)
		})
	}
	healthy(c.Nodes[0])
	for i, n := range c.Nodes {
		n.Kill()
		former := n.Address
		n.Address = beside(t, c, fmt.Sprint(11+i))
		text := bytes.ReplaceAll(contentOf(t, n.ConfigFile()), []byte(former), []byte(n.Address))
		if err := os.WriteFile(n.ConfigFile(), text, 0o600); err != nil {
			t.Fatal(err)
		}
		n.Start()
		n.Ready(time.Minute)
		healthy(n)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	for _, n := range c.Nodes {
		n.Ready(time.Minute)
	}
	healthy(c.Nodes[0])
	status, err := c.Nodes[0].Status(time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range status.Members {
		if m.Address != c.Node(m.Name).Address || !m.Voter {
			t.Errorf("got %+v, want a voter at %s", m, c.Node(m.Name).Address)
		}
	}
}
