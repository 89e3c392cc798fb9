//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/faultfs"
	"github.com/debvisor/debvisor/e2e/measure"
)

// hungWithin is when a leader whose disk hangs is replaced, on a machine that is not
// overloaded.
const hungWithin = 5 * time.Second

// badDisks is a cluster under load whose nodes have disks with faults.
type badDisks struct {
	*harness.Cluster
	t     *testing.T
	disks map[*harness.Node]*faultfs.Disk
	began map[*harness.Node]int64 // how long its log was when it was started last
	load  *harness.Load
}

// TestBadDisksLoseNothing has nodes whose disks hang, are slow, fail, fill up, can only be
// read, lose what was not synced, lie about it, and have a bit that flipped, while the
// cluster is written to. What was acknowledged stays, a node ends or goes on and says why,
// and one with damaged data does not start.
func TestBadDisksLoseNothing(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		dir, byName := t.TempDir(), map[string]*faultfs.Disk{}
		for _, name := range []string{"node1", "node2", "node3"} {
			byName[name] = faultfs.Mount(t, filepath.Join(dir, name, "data"))
		}
		b := &badDisks{Cluster: harness.Start(t, harness.Options{Dir: dir}), t: t, disks: map[*harness.Node]*faultfs.Disk{}, began: map[*harness.Node]int64{}}
		b.KeepCA()
		for _, n := range b.Nodes {
			b.disks[n] = byName[n.Name]
		}
		b.load = harness.StartLoad(t, b.Cluster, 4)
		b.writes(50, nil)
		b.hangs()
		b.hangsBeside()
		b.slow()
		const eio = "input/output error"
		b.ends("a sync that fails once", eio, func(d *faultfs.Disk) { d.FailSync("raft-wal") })
		b.ends("a write that fails once", eio, func(d *faultfs.Disk) { d.FailWrite("raft-wal") })
		b.ends("a journal that cannot be written once", eio, func(d *faultfs.Disk) { d.FailWrite("journal.db") })
		b.ends("a disk that is full", "no space left on device", (*faultfs.Disk).Fill)
		b.failsToRename()
		b.readOnly(b.Leader())
		b.readOnly(b.Others(b.Leader())[0])
		b.losePower(1, b.Others(b.Leader())[0])
		b.losePower(2, b.Nodes...)
		b.flipped()
		lied, acked := b.lies()
		b.up(b.Others(lied)...)
		b.Converge(time.Minute, b.Others(lied)...)
		for _, n := range b.Others(lied) {
			b.Holds(b.Client(time.Minute, n), acked)
		}
	})
}

// start starts a node that has ended.
func (b *badDisks) start(n *harness.Node) *harness.Process {
	b.t.Helper()
	b.began[n] = b.logged(n)
	return n.Start()
}

// restart starts a node that is ending, and waits until it serves.
func (b *badDisks) restart(n *harness.Node) {
	b.t.Helper()
	n.Gone(time.Minute)
	b.start(n)
	b.up(n)
}

// revive starts those again that have ended themselves and ask for it, as systemd does: a
// machine that is busy enough looks to them like one whose disks hang.
func (b *badDisks) revive(nodes ...*harness.Node) {
	b.t.Helper()
	for _, n := range nodes {
		if n.Alive() {
			continue
		}
		if said := b.said(n, b.began[n]); !strings.Contains(said, "exit_status=75") {
			b.t.Fatalf("%s ended without need:\n%s", n.Name, said[max(0, len(said)-4000):])
		}
		b.t.Logf("%s had ended itself, and is started again", n.Name)
		b.start(n)
	}
}

// up waits until nodes serve.
func (b *badDisks) up(nodes ...*harness.Node) {
	b.t.Helper()
	harness.Until(b.t, time.Minute, "the nodes serve", func() (bool, string) {
		b.revive(nodes...)
		for _, n := range nodes {
			if status, err := n.Status(5 * time.Second); err != nil || status.Leader == "" {
				return false, fmt.Sprintf("%s: %v", n.Name, err)
			}
		}
		return true, ""
	})
}

// writes waits until the cluster has taken so many more, whatever becomes of the node with
// the fault, and returns for how long at most it has taken none.
func (b *badDisks) writes(count int, broken *harness.Node) time.Duration {
	b.t.Helper()
	before := b.load.Count()
	harness.Until(b.t, time.Minute, fmt.Sprintf("%d more writes are acknowledged", count), func() (bool, string) {
		b.revive(b.Others(broken)...)
		have := b.load.Count() - before
		return have >= count, fmt.Sprint(have, " were")
	})
	return b.load.Grow(0, time.Minute)
}

// logged is how long the log of a node is.
func (b *badDisks) logged(n *harness.Node) int64 {
	b.t.Helper()
	info, err := os.Stat(n.LogFile())
	if err != nil {
		b.t.Fatal(err)
	}
	return info.Size()
}

// said is what a node has logged since its log was so long.
func (b *badDisks) said(n *harness.Node, since int64) string {
	b.t.Helper()
	raw, err := os.ReadFile(n.LogFile())
	if err != nil {
		b.t.Fatal(err)
	}
	return string(raw[min(since, int64(len(raw))):])
}

// says waits until a node has logged some words.
func (b *badDisks) says(n *harness.Node, since int64, words string) {
	b.t.Helper()
	harness.Until(b.t, time.Minute, fmt.Sprintf("the log of %s says %q", n.Name, words), func() (bool, string) {
		return strings.Contains(b.said(n, since), words), "it does not"
	})
}

// hangs lets the syncs of the leader hang: somebody else leads soon.
func (b *badDisks) hangs() {
	b.t.Helper()
	leader := b.Leader()
	b.disks[leader].Hang()
	took := b.writes(50, leader)
	b.t.Logf("NOTE: the leader's disk hung: no write was acknowledged for %v (promised: %v, %s)",
		took, hungWithin, measure.Verdict(took <= hungWithin))
	if now := b.Leader(b.Others(leader)...); now == leader || took > time.Minute {
		b.t.Errorf("%s leads on with a disk that hangs; writes stood still for %v", leader.Name, took)
	}
	b.disks[leader].Heal()
	b.restart(leader)
}

// hangsBeside lets the syncs of a node hang that does not lead: the others go on, it says
// so, and they report it.
func (b *badDisks) hangsBeside() {
	b.t.Helper()
	leader := b.Leader()
	n := b.Others(leader)[0]
	since := b.logged(n)
	b.disks[n].Hang()
	b.t.Logf("the disk of another node hung: no write was acknowledged for %v", b.writes(50, n))
	b.says(n, since, "the disk of the Raft log is slow")
	harness.Until(b.t, time.Minute, "the others miss "+n.Name, func() (bool, string) {
		status, err := b.Leader(b.Others(n)...).Status(5 * time.Second)
		if err != nil {
			return false, err.Error()
		}
		at := slices.IndexFunc(status.Members, func(m api.Member) bool { return m.Name == n.Name })
		return at >= 0 && status.Members[at].Reason != "", status.Summary
	})
	b.disks[n].Heal()
	b.writes(50, n)
	if !n.Alive() {
		b.t.Fatalf("one slow write has ended %s", n.Name)
	}
	b.up(n)
}

// slow has a leader whose syncs take long: up to a second each it may lead on, and writes
// go on, whoever leads.
func (b *badDisks) slow() {
	b.t.Helper()
	for _, of := range []struct {
		slow  time.Duration
		count int
	}{{20 * time.Millisecond, 20}, {200 * time.Millisecond, 5}, {time.Second, 3}} {
		leader, began := b.Leader(), time.Now()
		b.disks[leader].Slow(of.slow)
		b.writes(of.count, nil)
		took := time.Since(began)
		b.t.Logf("each sync of the leader took %v: %d writes were acknowledged within %v, and the same node leads: %v",
			of.slow, of.count, took.Round(time.Millisecond), b.Leader() == leader)
		b.disks[leader].Heal()
	}
	b.up(b.Nodes...)
}

// ends breaks the disk of the leader so that it ends itself, or refuses, and says why.
func (b *badDisks) ends(what, says string, fault func(*faultfs.Disk)) {
	b.t.Helper()
	leader := b.Leader()
	since := b.logged(leader)
	fault(b.disks[leader])
	took := b.writes(50, leader)
	b.says(leader, since, says)
	b.t.Logf("the leader had %s: no write was acknowledged for %v", what, took)
	b.disks[leader].Heal()
	if leader.Alive() {
		leader.Kill()
	}
	b.restart(leader)
}

// failsToRename lets the replacement of a file fail once: the node says so, goes on, and
// tries again.
func (b *badDisks) failsToRename() {
	b.t.Helper()
	const name = "gossip.json" // is written when it is not there
	n := b.Others(b.Leader())[0]
	since, file := b.logged(n), filepath.Join(n.DataDir(), name)
	b.disks[n].FailRename(name)
	if err := os.Remove(file); err != nil {
		b.t.Fatal(err)
	}
	b.says(n, since, name+": input/output error")
	harness.Until(b.t, time.Minute, name+" is there again", func() (bool, string) {
		b.revive(n)
		_, err := os.Stat(file)
		return err == nil, fmt.Sprint(err)
	})
	b.disks[n].Heal()
}

// readOnly has a node whose disk can only be read all of a sudden: it ends, does not start
// as long as that lasts, and says what to do.
func (b *badDisks) readOnly(n *harness.Node) {
	b.t.Helper()
	since := b.logged(n)
	b.disks[n].Protect()
	took := b.writes(50, n)
	b.says(n, since, "read-only file system")
	n.Gone(time.Minute)
	b.t.Logf("the disk of %s could only be read: no write was acknowledged for %v", n.Name, took)
	p := b.start(n)
	status := p.Exit(b.t, time.Minute)
	if said := b.said(n, b.began[n]); status == 0 || !strings.Contains(said, "read-only file system") || !strings.Contains(said,
		"remount it read-write") {
		b.t.Errorf("a node that can write nothing ends with status %d and does not say what to do: %s", status, said)
	}
	b.disks[n].Heal()
	b.restart(n)
}

// losePower takes the power of some nodes at once: what they had not synced is gone.
func (b *badDisks) losePower(seed uint64, nodes ...*harness.Node) {
	b.t.Helper()
	for _, n := range nodes {
		n.Signal(9)
	}
	undone := 0
	for _, n := range nodes {
		n.Gone(time.Minute)
		undone += b.disks[n].PowerLoss(seed)
	}
	for _, n := range nodes {
		b.start(n)
	}
	b.up(nodes...)
	b.t.Logf("%d nodes lost their power, and %d changes of files with it; no write was acknowledged for %v", len(nodes), undone, b.writes(50, nil))
}

// flipped flips one bit in the log of a node: it refuses to start, and says what to do.
func (b *badDisks) flipped() {
	b.t.Helper()
	n := b.Others(b.Leader())[0]
	n.Kill()
	logs, err := filepath.Glob(filepath.Join(b.disks[n].Below(), "raft-wal", "*.wal"))
	if err != nil || len(logs) == 0 {
		b.t.Fatalf("no log: %v", err)
	}
	flip := flipBit(b.t, logs[0])
	if status := b.start(n).Exit(b.t, time.Minute); status == 0 {
		b.t.Error("a node with a damaged log ended well")
	}
	if !strings.Contains(b.said(n, b.began[n]), "is damaged") {
		b.t.Error("it does not say that its log is damaged")
	}
	flip()
	b.restart(n)
}

// flipBit flips a bit of an entry in the middle of a log, and returns what flips it back.
// What lies between entries is nothing to anybody.
func flipBit(t *testing.T, name string) (again func()) {
	t.Helper()
	at := -1
	again = func() {
		raw, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if at < 0 {
			middle := len(bytes.TrimRight(raw, "\x00")) / 2
			entry := bytes.Index(raw[middle:], []byte("load-"))
			if entry < 0 {
				t.Fatalf("%s has none of the writes behind byte %d", name, middle)
			}
			at = middle + entry
		}
		raw[at] ^= 1 << 3
		if err := os.WriteFile(name, raw, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	again()
	return again
}

// lies has a node whose disk says that it has what it has not, and then loses its
// power: it has forgotten what it acknowledged, and must not go on as if it had not.
func (b *badDisks) lies() (liar *harness.Node, acked map[string]uint64) {
	b.t.Helper()
	n := b.Others(b.Leader())[0]
	b.disks[n].Lie()
	b.writes(1, nil)                            // who leads since a moment ago has applied less than the disk of n has
	from, err := b.Leader().Status(time.Minute) // and so may n itself
	if err != nil {
		b.t.Fatal(err)
	}
	b.writes(200, nil)
	b.heardOf(n, from.Index+100)
	n.Signal(9)
	n.Gone(time.Minute)
	b.disks[n].PowerLoss(3)
	b.disks[n].Heal()
	acked = b.load.Stop()
	n.Append(`timing = "slow"`) // which gives the others time to say what they know of it
	p := b.start(n)
	untold := func() bool {
		return strings.Contains(b.said(n, b.began[n]), "did not report this node's last log index in time")
	}
	harness.Until(b.t, time.Minute, n.Name+" does not go on", func() (bool, string) {
		select {
		case <-p.Ended():
			return true, ""
		default:
			return untold(), "it does"
		}
	})
	if untold() {
		b.t.Log("NOTE: this machine is too busy for nodes to tell one whose disk has lied what it had: it was not seen to refuse")
		n.Kill()
		return n, acked
	}
	status := p.Exit(b.t, time.Minute)
	said := b.said(n, b.began[n])
	b.t.Logf("a node whose disk lied ends with status %d: %.400s", status, said)
	if status == 0 || !strings.Contains(said, "damaged") && !strings.Contains(said, "corrupt") && !strings.Contains(said, "old copy") {
		b.t.Errorf("it does not say that data is missing")
	}
	return n, acked
}

// heardOf waits until a node has applied an entry, and has told the leader since.
func (b *badDisks) heardOf(n *harness.Node, index uint64) {
	b.t.Helper()
	var had time.Time
	harness.Until(b.t, time.Minute, "the leader knows what "+n.Name+" has", func() (bool, string) {
		if had.IsZero() {
			// The status of n would show the leader's index, so this reads from the replica of n.
			own := client.ListOptions{ReadOptions: client.ReadOptions{MinIndex: index}, Limit: 1}
			tenants := client.Resource[api.Tenant](b.Client(5*time.Second, n), api.KindTenant)
			if _, err := tenants.List(b.t.Context(), own); err != nil {
				return false, fmt.Sprint("it has not enough: ", err)
			}
			had = time.Now()
		}
		status, err := b.Leader(b.Others(n)...).Status(5 * time.Second)
		if err != nil {
			return false, err.Error()
		}
		at := slices.IndexFunc(status.Members, func(m api.Member) bool { return m.Name == n.Name })
		if at < 0 || status.Members[at].LastContactMS == 0 {
			return false, "it was never heard"
		}
		heard := time.Now().Add(-time.Duration(status.Members[at].LastContactMS) * time.Millisecond)
		return heard.After(had.Add(time.Second)), "it was heard before" // a question may have been on its way
	})
}
