//go:build e2e && !race

package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/faultfs"
	"github.com/debvisor/debvisor/fsm"
)

const (
	recordedEnv  = "DEBVISOR_RECORDED"   // where the process that is recorded has its disk
	boundaryEnv  = "DEBVISOR_BOUNDARIES" // at how many moments the power goes; "all": after every step
	boundaries   = 8                     // with each form of the log
	promisesFile = "promises"            // beside the data directory
)

// promise is something that a node has let others rely on, whatever becomes of its power.
type promise struct {
	Founded bool   `json:"founded,omitzero"` // there is a cluster
	Tenant  string `json:"tenant,omitzero"`  // was written
	Index   uint64 `json:"index,omitzero"`   // by this entry
	Term    uint64 `json:"term,omitzero"`    // the node was in it
	Vote    string `json:"vote,omitzero"`    // that it gave in this term: the address of who got it
	Two     bool   `json:"two,omitzero"`     // there may be another voter from here on
	Both    bool   `json:"both,omitzero"`    // the other one votes, and has all that was written
}

// TestPowerLossAtAnyWriteLosesNothing records every change of the data directories of two nodes,
// from the making of their cluster on, and opens each as it would be if the power had gone
// after any of them: with all that was written, without what was not synced, and with half
// of that. What was acknowledged is there, and so are the votes that were given.
func TestPowerLossAtAnyWriteLosesNothing(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv(recordedEnv); dir != "" {
		newRecorded(t, dir).run()
		return
	}
	harness.Isolated(t, func(t *testing.T) {
		for _, form := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
			record := recordOf(t, form, nil)
			for _, steps := range drawn(t, len(record)) {
				for _, loss := range []faultfs.Loss{faultfs.LossNone, faultfs.LossAll, faultfs.LossSome} {
					t.Run(fmt.Sprintf("%s after step %d %s", form, steps, loss), func(t *testing.T) {
						t.Parallel()
						l := &powerLoss{t: t, dir: t.TempDir(), promises: promisesOf(t, record[:steps])}
						defer func() {
							if t.Failed() {
								t.Logf("the last steps were: %v", record[max(0, steps-10):steps])
							}
						}()
						if err := record.Image(l.dir, steps, loss, 1); err != nil {
							t.Fatal(err)
						}
						l.holds(initCluster)
						l.otherHolds()
					})
				}
			}
		}
	})
}

// recordOf is what nodes with one form of the log do to their disk. They are another
// process: who answers for a file system must not map its files. fault may be nil.
func recordOf(t *testing.T, form string, fault func(*faultfs.Disk), env ...string) faultfs.Record {
	t.Helper()
	disk := faultfs.Mount(t, filepath.Join(t.TempDir(), form)) // by which the process knows it
	disk.Record()
	if fault != nil {
		fault(disk)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=10m")
	cmd.Env = append(slices.Concat(os.Environ(), env), recordedEnv+"="+disk.Dir())
	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the nodes that are recorded: %v\n%s", err, out)
	}
	record := disk.Recorded()
	t.Logf("%s: %d steps were recorded in %v", form, len(record), time.Since(began).Round(time.Millisecond))
	return record
}

// drawn are the moments at which the power goes.
func drawn(t *testing.T, steps int) (after []int) {
	count := boundaries
	if text := os.Getenv(boundaryEnv); text == "all" {
		count = steps
	} else if text != "" {
		if _, err := fmt.Sscan(text, &count); err != nil {
			t.Fatalf("%s: %v", boundaryEnv, err)
		}
	}
	for i := range count {
		after = append(after, (i+1)*steps/count)
	}
	return after
}

// promisesOf are those that were made in some steps.
func promisesOf(t *testing.T, record faultfs.Record) (made []promise) {
	t.Helper()
	for _, s := range record {
		if s.What != faultfs.StepWrite || s.Path != promisesFile {
			continue
		}
		var p promise
		if err := json.Unmarshal(s.Data, &p); err != nil {
			t.Fatalf("%s: %v", s.Data, err)
		}
		made = append(made, p)
	}
	return made
}

// recorded is the cluster of the node whose disk is recorded.
type recorded struct {
	*testCluster
	dir   string
	file  *os.File
	count int
}

func newRecorded(t *testing.T, dir string) *recorded {
	t.Helper()
	file, err := os.Create(filepath.Join(dir, promisesFile))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	return &recorded{testCluster: &testCluster{t: t}, dir: dir, file: file}
}

// founded starts the first node, and has it take some writes.
func (r *recorded) founded(n *node) {
	r.t.Helper()
	r.promises(promise{Founded: true})
	n.open()
	r.nodes = []*node{n}
	r.ready(n)
	r.writes(n)
}

func (r *recorded) promises(p promise) {
	r.t.Helper()
	raw, err := json.Marshal(p)
	if err == nil {
		_, err = r.file.Write(raw) // one write each, and no sync, which would make more durable than the node does
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// writes has a node take some writes.
func (r *recorded) writes(n *node) {
	r.t.Helper()
	for range 3 {
		r.count++
		term, name := n.Raft().CurrentTerm(), fmt.Sprint("t", r.count)
		out := r.must(n, tenant(name))
		r.promises(promise{Tenant: name, Index: out.Index, Term: term})
	}
}

// run makes a cluster, writes, takes snapshots, starts again, and gives a vote to another node.
func (r *recorded) run() {
	member := func(name string) *node {
		return newNode(r.t, name, func(cfg *cluster.Config) {
			cfg.DataDir, cfg.TrailingEntries, cfg.LogStore = filepath.Join(r.dir, name), 1, filepath.Base(r.dir)
		})
	}
	n := member("node1")
	if err := initCluster(n.cfg); err != nil {
		r.t.Fatal(err)
	}
	r.founded(n)
	r.snapshot(n)
	r.writes(n)
	n.restart()
	r.ready(n)
	r.writes(n)
	r.promises(promise{Two: true})
	other := member("node2")
	r.join(other, true)
	if _, err := other.ReadIndex(r.t.Context()); err != nil { // it cannot go on alone before it has stored its own join
		r.t.Fatal(err)
	}
	r.promises(promise{Both: true})
	r.writes(n)
	r.votesFor(n, other)
	r.writes(n)
	r.snapshot(n)
	r.snapshot(other)
	r.writes(n)
}

func initCluster(cfg cluster.Config) error {
	_, err := cluster.Init(cfg, cluster.InitOptions{Name: "node1", Region: "here", Key: adminKey()})
	return err
}

func (r *recorded) snapshot(n *node) {
	r.t.Helper()
	if err := n.Snapshot(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

// votesFor has a node give its vote to the other one, which leads then.
func (r *recorded) votesFor(n, other *node) {
	r.t.Helper()
	r.eventually("the other node leads", func() bool {
		term := other.Raft().CurrentTerm()
		if other.Raft().State() == raft.Leader && other.Raft().CurrentTerm() == term {
			r.promises(promise{Term: term, Vote: other.Self().Address})
			return true
		}
		_ = n.Raft().LeadershipTransfer().Error() // it is tried again
		return false
	})
}

// powerLoss is a data directory after one, and what its node had promised before.
type powerLoss struct {
	t        *testing.T
	dir      string
	promises []promise
}

// holds opens the directory, and looks for all that was promised. found makes the cluster
// again where that was interrupted.
func (l *powerLoss) holds(found func(cluster.Config) error) {
	l.t.Helper()
	founded, two := false, false
	for _, p := range l.promises {
		founded, two = founded || p.Founded, two || p.Two
	}
	n := l.node("node1")
	l.keepsVotes(n.cfg.DataDir, func(p promise) bool { return p.Term > 0 })
	s, err := cluster.Open(n.cfg)
	n.cfg.Listener = nil
	if !founded && api.CodeOf(err) == api.CodeNotFound {
		if err = found(n.cfg); err != nil {
			l.t.Fatalf("a cluster whose making was interrupted cannot be made again: %v", err)
		}
		s, err = cluster.Open(n.cfg)
	}
	if err != nil {
		l.t.Fatalf("it does not open: %v", err)
	}
	n.Server = s
	l.t.Cleanup(func() { n.kill() })
	if two {
		l.alone(n)
	}
	l.serves(n)
	if _, err := n.VerifyJournal(l.t.Context(), nil); err != nil {
		l.t.Errorf("the journal: %v", err)
	}
}

// node is one of the two, in what its disk has now.
func (l *powerLoss) node(name string) *node {
	return newNode(l.t, name, func(cfg *cluster.Config) {
		cfg.DataDir = filepath.Join(l.dir, name)
		cfg.Timing = cluster.Timing{Heartbeat: quick, Election: quick, Lease: quick}
	})
}

// otherHolds opens the directory of the node that joined. Its journal has what it was
// told, and the rest is with the first one.
func (l *powerLoss) otherHolds() {
	l.t.Helper()
	n := l.node("node2")
	both := slices.ContainsFunc(l.promises, func(p promise) bool { return p.Both })
	if both {
		l.keepsVotes(n.cfg.DataDir, func(p promise) bool { return p.Vote != "" })
	}
	s, err := cluster.Open(n.cfg)
	n.cfg.Listener = nil
	if !both && api.CodeOf(err) == api.CodeNotFound {
		return // it has not joined
	}
	if err != nil {
		l.t.Fatalf("the other node does not open: %v", err)
	}
	n.Server = s
	l.t.Cleanup(func() { n.kill() })
	if both {
		l.alone(n)
		l.serves(n)
	}
}

// alone lets a node go on without the other one.
func (l *powerLoss) alone(n *node) {
	l.t.Helper()
	n.kill()
	if _, err := cluster.Recover(n.cfg, "the other node is not here", false); err != nil {
		l.t.Fatalf("%s cannot go on alone: %v", n.name, err)
	}
	n.open()
}

// serves waits until a node does, and looks for all that was acknowledged.
func (l *powerLoss) serves(n *node) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		l.t.Fatalf("it does not serve: %v", err)
	}
	if _, err := n.ReadIndex(ctx); err != nil {
		l.t.Fatalf("it does not serve: %v", err)
	}
	view := n.State().Read()
	for _, p := range l.promises {
		if p.Tenant == "" {
			continue
		}
		if row := fsm.Tenants.Get(view, p.Tenant); row == nil || row.Modified != p.Index {
			l.t.Errorf("%s has lost %s of entry %d: %+v", n.name, p.Tenant, p.Index, row)
		}
	}
}

const quick = 50 * time.Millisecond // is how soon a node that is alone leads

// keepsVotes looks for the terms that a node was in, and the votes that it gave, as far as
// promises are its own.
func (l *powerLoss) keepsVotes(dir string, own func(promise) bool) {
	l.t.Helper()
	var last promise
	for _, p := range l.promises {
		if own(p) {
			if p.Term == last.Term && p.Vote == "" {
				p.Vote = last.Vote
			}
			last = p
		}
	}
	if last.Term == 0 {
		return
	}
	votes, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, "raft-stable.db"), BoltOptions: &bbolt.Options{ReadOnly: true}})
	if err != nil {
		l.t.Fatalf("the votes: %v", err)
	}
	defer votes.Close()
	term, err := votes.GetUint64([]byte("CurrentTerm"))
	voted, failed := votes.GetUint64([]byte("LastVoteTerm"))
	vote, none := votes.Get([]byte("LastVoteCand"))
	if err := errors.Join(err, failed, none); err != nil || term < last.Term {
		l.t.Fatalf("the node was in term %d, and is back in %d: %v", last.Term, term, err)
	}
	if last.Vote != "" && (voted < last.Term || voted == last.Term && !bytes.Equal(vote, []byte(last.Vote))) {
		l.t.Fatalf("the vote for %s in term %d is forgotten: it is for %s in %d", last.Vote, last.Term, strings.ToValidUTF8(string(vote), "?"), voted)
	}
}
