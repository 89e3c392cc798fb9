//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const rolloutPatience = 3 * time.Minute

// rolloutCluster has three nodes that allow host commands, and the host configuration "site".
type rolloutCluster struct {
	*harness.Cluster
	t *testing.T
}

func startRolloutCluster(t *testing.T) rolloutCluster {
	t.Parallel()
	return rolloutCluster{harness.Start(t, harness.Options{Args: []string{"--host-commands"}}), t}
}

// apply declares one file. The check logs each content that a node has had, and holds the change while the node has a file "hold".
func (c rolloutCluster) apply(content, watch string) {
	c.t.Helper()
	name := filepath.Join(c.t.TempDir(), "site.hcl")
	text := fmt.Sprintf(`host_config "site" {
  file "/etc/site" { content = %q }
  rollout {
    canary = 1
    check  = ["sh", "-c", "cat etc/site >>seen; echo $PPID >helper; while [ -e hold ]; do sleep 0.1; done; [ ! -e broken ]"]
    watch  = %q
  }
}`, content, watch)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.Must("apply", "-f", name)
}

func hostFile(n *harness.Node, name string) string {
	raw, _ := os.ReadFile(filepath.Join(n.Dir, "root", name)) // a missing file is empty
	return string(raw)
}

func (c rolloutCluster) flag(n *harness.Node, name string, set bool) {
	c.t.Helper()
	change := os.Remove
	if set {
		change = func(name string) error { return os.WriteFile(name, nil, 0o600) }
	}
	if err := change(filepath.Join(n.Dir, "root", name)); err != nil {
		c.t.Fatal(err)
	}
}

func (c rolloutCluster) untilFile(n *harness.Node, name, want string) {
	c.t.Helper()
	harness.Until(c.t, rolloutPatience, n.Name+" has "+want+" in "+name, func() (bool, string) {
		return strings.Contains(hostFile(n, name), want), hostFile(n, name)
	})
}

func (c rolloutCluster) until(want ...string) {
	c.t.Helper()
	harness.Until(c.t, rolloutPatience, strings.Join(want, ", "), func() (bool, string) {
		var status struct {
			api.HostRollout
			Nodes []api.HostState
		}
		r := c.Run("host-config", "status", "site", "-o", "json")
		if err := json.Unmarshal([]byte(r.Stdout), &status); err != nil {
			return false, r.String()
		}
		text := status.Summary(status.Nodes)
		return !slices.ContainsFunc(want, func(part string) bool { return !strings.Contains(text, part) }), text
	})
}

func (c rolloutCluster) allHave(content string) {
	c.t.Helper()
	for _, n := range c.Nodes {
		if got := hostFile(n, "etc/site"); got != content {
			c.t.Fatalf("%s has %q, want %q", n.Name, got, content)
		}
	}
}

func TestAFailedCheckRollsBackEveryChangedNode(t *testing.T) {
	c := startRolloutCluster(t)
	c.apply("one", "0s")
	c.until("complete: 3 of 3 nodes have version 1")
	leader := c.Leader()
	first := c.Others(leader)[0]

	c.flag(first, "broken", true)
	c.apply("two", "0s")
	c.until("rolled back", "version 2 failed on "+first.Name)
	c.flag(first, "broken", false)
	for _, n := range c.Others(first) {
		if strings.Contains(hostFile(n, "seen"), "two") {
			t.Errorf("version 2 reached %s", n.Name)
		}
	}

	c.flag(leader, "broken", true)
	c.apply("three", "0s")
	c.until("rolled back: 3 of 3 nodes have version 1", "version 3 failed on "+leader.Name)
	for _, n := range c.Nodes {
		c.untilFile(n, "seen", "three")
	}
	c.allHave("one")
	hasText(t, metricsOf(t, c.Cluster), `debvisor_host_config_target_version{config="site",state="rolled_back"} 1`,
		`debvisor_host_config_nodes{config="site",state="failed"} 1`)
}

func TestARolloutSurvivesKilledAgentsAndOfflineNodes(t *testing.T) {
	c := startRolloutCluster(t)
	c.apply("one", "0s")
	c.until("complete: 3 of 3")
	for _, n := range c.Nodes {
		c.flag(n, "hold", true)
	}
	c.apply("two", "0s")
	for left := slices.Clone(c.Nodes); len(left) > 0; { // kill the leader, and each agent in the middle of its change
		at := -1
		harness.Until(t, rolloutPatience, "the next node changes", func() (bool, string) {
			at = slices.IndexFunc(left, func(n *harness.Node) bool { return hostFile(n, "etc/site") == "two" })
			return at >= 0, "none has version 2"
		})
		for _, n := range []*harness.Node{c.Leader(), left[at]} {
			n.Kill()
			n.Start()
			n.Ready(rolloutPatience)
		}
		c.flag(left[at], "hold", false)
		left = slices.Delete(left, at, at+1)
	}
	c.until("complete: 3 of 3 nodes have version 2")

	offline := c.Others(c.Leader())[0]
	offline.Kill()
	c.apply("three", "0s")
	c.until("complete: 2 of 3 nodes have version 3; pending: " + offline.Name)
	offline.Start()
	c.until("complete: 3 of 3 nodes have version 3")
	c.allHave("three")
}

func TestANodeThatIsCutOffRevertsAloneAlsoAfterAReboot(t *testing.T) {
	c := startRolloutCluster(t)
	c.apply("one", "0s")
	c.until("complete: 3 of 3")
	change := func(content, watch string) *harness.Node {
		node := c.Others(c.Leader())[0]
		c.flag(node, "hold", true)
		c.apply(content, watch)
		c.untilFile(node, "seen", content)
		return node
	}

	node := change("two", "1s")
	for _, other := range c.Others(node) {
		other.Stop()
	}
	c.flag(node, "hold", false)
	c.untilFile(node, "etc/site", "one")
	for _, other := range c.Others(node) {
		other.Continue()
	}
	c.until("rolled back: 3 of 3 nodes have version 1", "could not reach the cluster")

	node = change("three", "1h")
	c.until("applying: " + node.Name)
	for _, n := range c.Nodes {
		n.Kill()
	}
	helper, err := strconv.Atoi(strings.TrimSpace(hostFile(node, "helper")))
	if err != nil || syscall.Kill(helper, syscall.SIGKILL) != nil {
		t.Fatalf("the helper %d was not killed: %v", helper, err)
	}
	c.flag(node, "hold", false)
	node.Start() // without a quorum
	c.untilFile(node, "etc/site", "one")
	for _, other := range c.Others(node) {
		other.Start()
	}
	c.until("rolled back: 3 of 3 nodes have version 1", "interrupted")
	c.allHave("one")
}
