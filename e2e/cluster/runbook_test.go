//go:build e2e

package cluster_test

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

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
		c.Must("backup", "create", vm, "--name", vm+"-after", "--full", "--store", "vault")
		if !bytes.Equal(extracted(t, c.Env, vm+"-after", dir+"/store", dir+"/key"), disk) {
			t.Errorf("vm %s has other data", vm)
		}
	}
}

func destroyNode(t *testing.T, c *harness.Cluster, node string) {
	c.Node(node).Kill()
	harness.Until(t, time.Minute, "the node is unreachable", func() (bool, string) {
		r := c.Run("vm", "list")
		return strings.Contains(r.Stdout, api.StateUnknown), r.String()
	})
}

func TestRunbookOfALostNodeThatHeldAStore(t *testing.T) {
	t.Parallel()
	c, dir := harness.Start(t, harness.Options{}), t.TempDir()
	disk := backedUpVMs(t, c, "node3", dir)
	c.Must("backup-store", "create", "near", "--url", dir+"/near", "--node", "node3", "--recovery-key-out", dir+"/near.key")
	c.Must("backup", "create", "web", "--store", "near")
	destroyNode(t, c, "node3")
	if err := os.RemoveAll(dir + "/near"); err != nil {
		t.Fatal(err)
	}
	c.Must("node", "confirm-off", "node3", "--reason", "destroyed", "--yes")
	plan := strings.Join(strings.Fields(c.Must("node", "remove", "node3", "--force", "--plan").Stdout), " ")
	if !strings.Contains(plan, "backup store near") || !strings.Contains(plan, "default/late, default/web") {
		t.Errorf("the plan omits the store or the VMs: %s", plan)
	}
	if r := c.Run("backup", "restore", "--lost", "--replace", "--yes"); r.Status == 0 || !strings.Contains(r.Stderr, "--store vault") {
		t.Errorf("want a failure that names the other store: %s", r)
	}
	t.Log(c.Must("backup", "restore", "--lost", "--replace", "--yes", "--store", "vault"))
	runWithTheirData(t, c, dir, disk)
}

func TestRunbookOfALostNode(t *testing.T) {
	t.Parallel()
	c, dir := harness.Start(t, harness.Options{}), t.TempDir()
	disk := backedUpVMs(t, c, "node3", dir)
	destroyNode(t, c, "node3")
	for _, words := range harness.RunbookCommands(t, "node-lost.md", map[string]string{"NODE": "node3"}) {
		t.Log(c.Must(words[1:]...))
	}
	runWithTheirData(t, c, dir, disk)
}

func TestALostVMIsNotRestoredOverItsNewerStandby(t *testing.T) {
	t.Parallel()
	east, west, _ := shopOnTwoHosts(t)
	dir := t.TempDir()
	east.do("backup-store create vault --node node1 --url " + dir + "/store --recovery-key-out " + dir + "/key")
	east.do("backup create fine --name older")
	east.write("fine-root", "newer")
	east.syncTo(west)
	east.lose(east.Node("node2"))
	east.do("node confirm-off node2 --yes")
	hasText(t, east.fails("backup restore --lost --replace --yes").Stderr, "vm recover fine", "restore older --replace")
	east.do("vm recover fine --yes")
	east.holds("fine-root", "newer")
}

func TestRunbookOfALostCluster(t *testing.T) {
	t.Parallel()
	lost, dir, home := harness.Start(t, harness.Options{Nodes: 1}), t.TempDir(), t.TempDir()
	disk := backedUpVMs(t, lost, "node1", dir)
	// After the cluster backup, web gets a new ID and more memory, and the store moves.
	lost.Must("vm", "unprotect", "web")
	lost.Must("vm", "delete", "web")
	lost.Must("backup", "restore", "--vm", "web")
	lost.Must("vm", "set", "web", "--memory", "96MiB")
	lost.Must("backup", "create", "web")
	address := beside(t, lost, "7")
	c := harness.Own(t, home, "DEBVISOR_ADDR="+address, "DEBVISOR_KEY="+lost.Key(), "DEBVISOR_CACERT="+home+"/fresh/data/ca.pem")
	lost.Shutdown()
	former := dir
	dir = t.TempDir() + "/mounted"
	if err := os.Rename(former, dir); err != nil {
		t.Fatal(err)
	}
	host := c.Add("fresh", address)
	values := map[string]string{"STORE": "vault", "URL": dir + "/store", "KEY": dir + "/key", "WORK": dir + "/rescue"}
	for _, words := range harness.RunbookCommands(t, "cluster-lost.md", values) {
		switch line := strings.Join(words, " "); {
		case line == "systemctl enable --now debvisor":
			host.Start()
			host.Ready(time.Minute)
		case strings.HasPrefix(line, "debvisor cluster restore "): // the test's host has another directory and address
			t.Log(c.Must(append(words[1:], place(host)...)...))
		case strings.HasPrefix(line, "debvisor backup-store attach "):
			hasText(t, c.Run("backup", "restore", "--missing", "--plan").Stderr, "backup-store attach vault")
			typo := c.Run("backup-store", "attach", "vault", "--url", dir+"/typo", "--recovery-key", dir+"/key")
			if shown := c.Must("backup-store", "show", "vault", "-o", "json"); typo.Status == 0 || !strings.Contains(shown.Stdout, former+"/store") {
				t.Errorf("a wrong location must fail and change nothing: %s\n%s", typo, shown)
			}
			t.Log(c.Must(words[1:]...))
		default:
			t.Log(c.Must(words[1:]...))
		}
	}
	if shown := c.Must("vm", "show", "web", "-o", "json"); !strings.Contains(shown.Stdout, strconv.FormatInt(96*api.MiB, 10)) {
		t.Errorf("vm web was restored from an older backup: %s", shown)
	}
	runWithTheirData(t, c, dir, disk)
}
