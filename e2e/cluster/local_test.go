//go:build e2e

package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestVMsAreManagedWithoutAMajority kills two of three nodes, and stops and starts VMs on
// the third, which hands in what it did once the others are back. Before that a node hangs,
// and figures name it; at the end copies wait for each other.
func TestVMsAreManagedWithoutAMajority(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	last := c.Others(c.Leader())[0]
	lost := c.Others(last)
	for _, name := range []string{"web", "db"} {
		c.Must("vm", "create", name, "--cpus", "1", "--memory", "64MiB", "--disk", "64MiB", "--node", last.Name)
	}
	figuresNameANodeThatHangs(t, c, last, "web")
	c.Must("vm", "stop", "db")
	local := func(args ...string) harness.Result {
		t.Helper()
		return harness.Run(t, nil, append(append([]string{"local", "vm"}, args...), "--config", last.ConfigFile())...)
	}
	contains(t, local("list"), "web", "running", "db", "stopped")
	contains(t, local("stop", "web"), "the cluster has a leader", "debvisor vm")
	for _, n := range lost {
		n.Kill()
	}
	c.Wants(6, "vm", "stop", "web", "--addr", last.Address)
	harness.Until(t, time.Minute, "web is stopped on its node", func() (bool, string) {
		r := local("stop", "web") // the last leader may be believed in for a moment
		return r.Status == 0, r.String()
	})
	contains(t, local("start", "db"), "vm db is running")
	contains(t, local("console", "db", "--replay", "--no-input", "--until", "GUEST-READY", "--timeout", "1m"), "GUEST-READY")
	last.Kill()
	edit(t, last.ConfigFile(), "boot_time", "copy_time = \"10m\"\n  boot_time")
	last.Start()
	harness.Until(t, time.Minute, "its agent is back", func() (bool, string) {
		r := local("list")
		return r.Status == 0, r.String()
	})
	contains(t, local("list", "-o", "json"), `"asked"`)
	for _, n := range lost {
		n.Start()
	}
	for _, n := range c.Nodes {
		n.Ready(harness.ReadyTimeout)
	}
	for name, want := range map[string]string{"web": api.PowerOff, "db": api.PowerOn} {
		harness.Until(t, time.Minute, "the cluster wants "+name+" to be "+want, func() (bool, string) {
			var vm api.VM
			r := c.Run("vm", "show", name, "-o", "json")
			if r.Status == 0 {
				decode(t, r, &vm)
			}
			return vm.On() == (want == api.PowerOn) && r.Status == 0, r.String()
		})
	}
	contains(t, c.Must("audit", "list", "--verb", "instance.power", "-o", "json"), "stopped on "+last.Name+" at ",
		"started on "+last.Name+" at ", "while the cluster had no leader")
	waitRunning(t, c.Client(20*time.Second), "db", time.Minute)
	copiesThatWaitSayForWhat(t, c)
}

// figuresNameANodeThatHangs freezes the node of a VM. The figures of all others come
// all the same.
func figuresNameANodeThatHangs(t *testing.T, c *harness.Cluster, n *harness.Node, vm string) {
	t.Helper()
	n.Stop()
	defer n.Ready(harness.ReadyTimeout)
	defer n.Continue()
	want := []string{"no data from " + n.Name + ": ", "did not answer within 2s"}
	for _, other := range c.Others(n) {
		want = append(want, "\n"+other.Name+" ")
	}
	shows(t, c, "the figures of all others come", want, "top")
	r := c.Wants(6, "vm", "stats", vm, "--addr", c.Others(n)[0].Address)
	contains(t, r, "node/"+n.Name+": did not answer within 2s")
}

// copiesThatWaitSayForWhat moves the disk of db, which runs, into a pool that takes one
// copy at a time, and has another one wait for it.
func copiesThatWaitSayForWhat(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.Must("pool", "create", "narrow", "--copies", "1")
	c.Must("volume", "move", "db-root", "--pool", "narrow", "--no-wait")
	shows(t, c, "the first copy is under way", []string{"copying to pool narrow"}, "task", "list", "-o", "json")
	c.Must("volume", "clone", "web-root", "twin", "--pool", "narrow", "--no-wait")
	shows(t, c, "the second one says what it waits for", []string{"twin", "queued: 1 of 1 allowed copies are running in pool narrow"},
		"volume", "list", "-o", "wide")
}

// shows runs a command until it shows all of the words.
func shows(t *testing.T, c *harness.Cluster, what string, words []string, args ...string) {
	t.Helper()
	harness.Until(t, time.Minute, what, func() (bool, string) {
		r := c.Run(args...)
		return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(r.Stdout, w) }), r.String()
	})
}
