//go:build e2e

package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// runbookCommands lists the commands in the sh blocks of a runbook. Its variables get the test's values.
func runbookCommands(t *testing.T, page string, values map[string]string) (commands [][]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(harness.Root(t), "docs", "runbooks", page))
	if err != nil {
		t.Fatal(err)
	}
	defined := map[string]string{}
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		for line := range strings.Lines(strings.TrimSpace(block[1])) {
			words := strings.Fields(os.Expand(line, func(name string) string { return defined[name] }))
			if name, _, assigns := strings.Cut(words[0], "="); assigns {
				defined[name] = values[name]
			} else {
				commands = append(commands, words)
			}
		}
	}
	return commands
}

// backedUpVMs creates the VMs web and late on a node, and backs them up to a store in dir. Only web is in the store's cluster backup.
func backedUpVMs(t *testing.T, c *harness.Cluster, node, dir string) (disk []byte) {
	disk = randomVM(t, c, node, 4*api.MiB)
	c.Must("vm", "protect", "web")
	c.Must("backup-store", "create", "vault", "--url", dir+"/store", "--node", "node1", "--recovery-key-out", dir+"/key")
	harness.Until(t, time.Minute, "the store has a cluster backup", func() (bool, string) {
		r := c.Run("backup", "extract", "--url", dir+"/store", "--recovery-key", dir+"/key")
		return strings.Contains(r.Stdout, "cluster-"), r.String()
	})
	c.Must("vm", "create", "late", "--memory", "64MiB", "--image", "disk", "--node", node)
	c.Must("backup", "create", "web")
	c.Must("backup", "create", "late")
	return disk
}

func runWithTheirData(t *testing.T, c *harness.Cluster, dir string, disk []byte) {
	for _, vm := range []string{"web", "late"} {
		waitRunning(t, c.Client(10*time.Second), vm, time.Minute)
		c.Must("backup", "create", vm, "--name", vm+"-after", "--full")
		if !bytes.Equal(extracted(t, c.Env, vm+"-after", dir+"/store", dir+"/key"), disk) {
			t.Errorf("vm %s has other data", vm)
		}
	}
}

func TestRunbookOfALostNode(t *testing.T) {
	t.Parallel()
	c, dir := harness.Start(t, harness.Options{}), t.TempDir()
	disk := backedUpVMs(t, c, "node3", dir)
	c.Node("node3").Kill()
	harness.Until(t, time.Minute, "the node is unreachable", func() (bool, string) {
		r := c.Run("vm", "list")
		return strings.Contains(r.Stdout, api.StateUnknown), r.String()
	})
	for _, words := range runbookCommands(t, "node-lost.md", map[string]string{"NODE": "node3"}) {
		t.Log(c.Must(words[1:]...))
	}
	runWithTheirData(t, c, dir, disk)
}

func TestRunbookOfALostCluster(t *testing.T) {
	t.Parallel()
	lost, dir, home := harness.Start(t, harness.Options{Nodes: 1}), t.TempDir(), t.TempDir()
	disk := backedUpVMs(t, lost, "node1", dir)
	address := beside(t, lost, "7")
	c := harness.Own(t, home, "DEBVISOR_ADDR="+address, "DEBVISOR_KEY="+lost.Key(), "DEBVISOR_CACERT="+home+"/fresh/data/ca.pem")
	lost.Shutdown()
	host := c.Add("fresh", address)
	values := map[string]string{"STORE": "vault", "URL": dir + "/store", "KEY": dir + "/key", "WORK": dir + "/rescue"}
	for _, words := range runbookCommands(t, "cluster-lost.md", values) {
		switch line := strings.Join(words, " "); {
		case line == "systemctl enable --now debvisor":
			host.Start()
			host.Ready(time.Minute)
		case strings.HasPrefix(line, "debvisor cluster restore "): // the test's host has another directory and address
			t.Log(c.Must(append(words[1:], place(host)...)...))
		default:
			t.Log(c.Must(words[1:]...))
		}
	}
	runWithTheirData(t, c, dir, disk)
}
