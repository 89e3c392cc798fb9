//go:build e2e

package cluster_test

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestHostsAndAWitnessBecomeACluster goes the way of real hosts: doctor, init,
// join, a witness, doctor again. Then either host may die.
func TestHostsAndAWitnessBecomeACluster(t *testing.T) {
	t.Parallel()
	dir, first := t.TempDir(), harness.FreeAddress(t)
	host, port, err := net.SplitHostPort(first)
	if err != nil {
		t.Fatal(err)
	}
	next := func(last string) string { return net.JoinHostPort(strings.TrimSuffix(host, "1")+last, port) }
	data, key := filepath.Join(dir, "host1", "data"), filepath.Join(dir, "admin.key")
	c := harness.Own(t, dir, "DEBVISOR_ADDR="+first+","+next("2")+","+next("3"), "DEBVISOR_CACERT="+filepath.Join(data, "ca.pem"), "DEBVISOR_KEY_FILE="+key)
	host1, host2, witness := c.Add("host1", first), c.Add("host2", next("2")), c.Add("witness", next("3"))
	looksLike(t, host1, "node", "skipped", "debvisor init")

	founded := c.Must(append([]string{"init", "--key-file", key}, place(host1)...)...)
	c.ReadKey(key)
	joining := regexp.MustCompile(`debvisor join (\S+@\S+)`).FindStringSubmatch(founded.Stdout)
	if joining == nil {
		t.Fatalf("init prints no join command: %v", founded)
	}
	host1.Start()
	host1.Ready(harness.ReadyTimeout)
	c.Must(append([]string{"join", joining[1]}, place(host2)...)...)
	host2.Start()
	c.Must(append([]string{"join", token(t, c) + "@" + first}, place(witness)...)...)
	witness.Start("--witness")
	for _, n := range c.Nodes {
		n.Ready(harness.ReadyTimeout)
		looksLike(t, n, "agent", "ok", "")
	}
	votesAndRunsNothing(t, c)
	for _, n := range []*harness.Node{host1, host2} {
		n.Kill()
		c.Must("tenant", "create", "without-"+n.Name)
		n.Start()
		n.Ready(harness.ReadyTimeout)
	}
	host2.Kill()
	again := host2.Start("--witness")
	if status := again.Exit(t, 60*time.Second); status != 2 || !strings.Contains(again.Log(), "again with --witness") {
		t.Errorf("a node that ran guests started as a witness: status %d\n%s", status, again.Log())
	}
	host2.Start()
	host2.Ready(harness.ReadyTimeout)
}

// looksLike runs doctor on a host and wants a check in a state, with a next
// step.
func looksLike(t *testing.T, n *harness.Node, name, state, next string) {
	t.Helper()
	r := harness.Run(t, nil, "doctor", "-o", "json", "--config", n.ConfigFile())
	var checks []struct{ Name, State, Detail, Next string }
	if err := json.Unmarshal([]byte(r.Stdout), &checks); err != nil || r.Status != 0 {
		t.Fatalf("doctor on %s: %v: %v", n.Name, err, r)
	}
	for _, got := range checks {
		if got.Name == name && (got.State != state || !strings.Contains(got.Next, next)) {
			t.Errorf("doctor on %s: %+v, want %s with %q", n.Name, got, state, next)
		}
	}
	if !slices.ContainsFunc(checks, func(c struct{ Name, State, Detail, Next string }) bool { return c.Name == name }) {
		t.Errorf("doctor on %s does not look at the %s: %v", n.Name, name, r)
	}
}

// votesAndRunsNothing waits until all three vote, and sees that the guests run
// on the two hosts alone.
func votesAndRunsNothing(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.Until(t, harness.ReadyTimeout, "three nodes vote, one of them as a witness", func() (bool, string) {
		r := c.Run("cluster", "status", "-o", "json")
		var status api.ClusterStatus
		if err := json.Unmarshal([]byte(r.Stdout), &status); err != nil {
			return false, r.String()
		}
		voters, witnesses := 0, 0
		for _, m := range status.Members {
			if m.Voter && m.Healthy {
				voters++
			}
			if m.Witness {
				witnesses++
			}
		}
		return voters == 3 && witnesses == 1, r.Stdout
	})
	contains(t, c.Must("node", "list"), "live,witness", "none")
	owners := map[string]bool{}
	for _, name := range []string{"a", "b", "c", "d"} {
		c.Must("vm", "create", name, "--memory", "64MiB", "--no-wait")
		owners[waitRunning(t, c.Client(10*time.Second), name, 60*time.Second).Owner] = true
	}
	if len(owners) != 2 || owners["witness"] {
		t.Errorf("four VMs run on %v, want the two hosts", owners)
	}
	refused := c.Run("vm", "create", "there", "--memory", "64MiB", "--node", "witness")
	if refused.Status == 0 || !strings.Contains(refused.Stderr, "witness") {
		t.Errorf("a VM for the witness was not refused: %v", refused)
	}
}

// TestTheUnitsAreUnderstood has systemd read the units, with the program that was
// built in the place of the installed one.
func TestTheUnitsAreUnderstood(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("requires systemd-analyze")
	}
	for _, name := range []string{"debvisor.service", "debvisor-supervisor.service", "debvisor.slice"} {
		raw, err := os.ReadFile(filepath.Join(harness.Root(t), "docs/deployment", name))
		if err != nil {
			t.Fatal(err)
		}
		const installed = "ExecStart=/usr/bin/debvisor "
		if filepath.Ext(name) == ".service" && !strings.Contains(string(raw), installed) {
			t.Fatalf("%s does not start %q", name, installed)
		}
		unit := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(unit, []byte(strings.Replace(string(raw), installed, "ExecStart="+harness.Binary(t)+" ", 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), program, "verify", unit).CombinedOutput(); err != nil || strings.Contains(string(out), name) {
			t.Errorf("systemd-analyze verify: %v\n%s", err, out)
		}
	}
}
