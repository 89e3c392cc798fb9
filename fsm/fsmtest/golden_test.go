package fsmtest_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

// update writes the golden log of the coming release anew. Those of releases
// are never written again.
var update = flag.Bool("update", false, "write the golden log of the coming release")

const (
	goldenDir  = "../testdata"
	goldenNext = "next" // name of the log of the coming release
	goldenSize = 400
)

// golden is what a golden log must lead to, on every binary to come.
type golden struct {
	Index          uint64   `json:"index"`
	Chain          api.Hash `json:"chain"`
	StateHash      api.Hash `json:"state_hash"`
	Snapshot       int64    `json:"snapshot_bytes"`
	ClusterVersion uint32   `json:"cluster_version"`
}

func result(t *testing.T, f *fsm.FSM) golden {
	t.Helper()
	var buf bytes.Buffer
	size, err := f.Snapshot().WriteTo(&buf)
	if err != nil {
		t.Fatal(err)
	}
	v := f.Read()
	return golden{v.Index(), v.Chain(), v.StateHash(), size, v.ClusterVersion()}
}

func TestGoldenLogsLeadToTheRecordedState(t *testing.T) {
	t.Parallel()
	if *update {
		writeGolden(t)
	}
	if *freeze {
		freezeLogs(t)
	}
	logs, err := filepath.Glob(filepath.Join(goldenDir, "*.log*"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("no golden log: %v", err)
	}
	for _, path := range logs {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var text io.Reader = bytes.NewReader(raw)
		path, compressed := strings.CutSuffix(path, ".gz") // longer logs, in which rare operations are accepted too
		if compressed {
			if text, err = gzip.NewReader(text); err != nil {
				t.Fatal(err)
			}
		}
		log, err := fsmtest.ReadLog(text)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		f := fsm.New()
		if _, _, err := f.ApplyBatch(log); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		recorded, err := os.ReadFile(strings.TrimSuffix(path, ".log") + ".json")
		if err != nil {
			t.Fatal(err)
		}
		var want golden
		if err := json.Unmarshal(recorded, &want); err != nil {
			t.Fatal(err)
		}
		if got := result(t, f); got != want {
			t.Errorf("%s: got %+v, want %+v: a log means something else than when it was written. "+
				"Only next.log may be recorded again, with -update", path, got, want)
		}
	}
}

// logOfEveryOperation returns nil if the seed leads to a state from which some operation cannot be reached.
func logOfEveryOperation(t *testing.T, seed uint64) *fsmtest.Machine {
	t.Helper()
	ops := map[string]bool{}
	g := newGenerator(t, seeded(seed))
	m := grow(t, g, goldenSize, func(_ *fsmtest.Machine, _ *fsm.View, e fsm.Entry, _ fsm.Outcome, _ *fsm.Yield) {
		ops[e.Op] = true
	})
	g = newGenerator(t, seeded(seed+1))
	for _, op := range fsm.Ops() { // whatever chance left out
		const tries = 400 // a maker may first take steps towards its operation
		for try := 0; !ops[op] && try < tries; try++ {
			e := g.Make(m.FSM.Read(), op)
			if e.Op != op && fsm.Secrets.Len(m.FSM.Read()) == 0 { // such a step may need one, as an LDAP provider does
				e = g.Make(m.FSM.Read(), fsm.StoreSecret.Op())
			}
			if _, _, err := m.Append(e); err != nil {
				t.Fatal(err)
			}
			ops[e.Op] = true
		}
	}
	for _, op := range fsm.Ops() {
		if !ops[op] {
			return nil
		}
	}
	return m
}

func writeGolden(t *testing.T) {
	t.Helper()
	const seedsMax = 100
	var m *fsmtest.Machine
	for seed := uint64(0); m == nil && seed < seedsMax; seed++ {
		m = logOfEveryOperation(t, seed)
	}
	if m == nil {
		t.Fatalf("none of %d seeds leads to every operation", seedsMax)
	}
	for _, e := range ownedKey(t) {
		if out, _, err := m.Append(e); err != nil || out.Err != nil {
			t.Fatal(e.Op, err, out.Err)
		}
	}
	m.Log = append(m.Log, fsm.Committed{Index: m.FSM.Index() + 1, Term: 9}) // a change of the configuration
	if _, _, err := m.FSM.ApplyBatch(m.Log[len(m.Log)-1:]); err != nil {
		t.Fatal(err)
	}
	var buf bytes.Buffer
	if err := fsmtest.WriteLog(&buf, m.Log); err != nil {
		t.Fatal(err)
	}
	recorded, err := json.MarshalIndent(result(t, m.FSM), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(goldenDir, goldenNext)
	if err := errors.Join(os.MkdirAll(goldenDir, 0o755), os.WriteFile(path+".log", buf.Bytes(), 0o644),
		os.WriteFile(path+".json", append(recorded, '\n'), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// ownedKey makes a service account with a key, which chance need not have left.
func ownedKey(t *testing.T) []fsm.Entry {
	t.Helper()
	account, err := fsm.Users.Put(&api.User{Meta: api.Meta{Name: "golden-bot"}, Service: true, Roles: []string{api.RoleViewer}})
	if err != nil {
		t.Fatal(err)
	}
	log := []fsm.Entry{account, fsm.CreateKey.Entry(fsm.KeyCreate{Name: "golden-key", Hash: strings.Repeat("ab", 32), Owner: "golden-bot", Role: api.RoleViewer})}
	for i := range log {
		log[i].By = "root" // its time is that of the log
	}
	return log
}

// TestGoldenLogHoldsAnOwnedKey keeps what chance may leave out of it.
func TestGoldenLogHoldsAnOwnedKey(t *testing.T) {
	t.Parallel()
	raw, err := os.ReadFile(filepath.Join(goldenDir, goldenNext+".log"))
	if err != nil {
		t.Fatal(err)
	}
	log, err := fsmtest.ReadLog(bytes.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	f := fsm.New()
	if _, _, err := f.ApplyBatch(log); err != nil {
		t.Fatal(err)
	}
	for key := range fsm.APIKeys.All(f.Read()) {
		if owner := fsm.Users.Get(f.Read(), key.Owner); owner != nil && owner.Service {
			return
		}
	}
	t.Error("no key of a service account is left at its end: record it anew with -update")
}

// TestGoldenLogMeetsEveryOperation keeps the log of the coming release complete.
func TestGoldenLogMeetsEveryOperation(t *testing.T) {
	t.Parallel()
	raw, err := os.ReadFile(filepath.Join(goldenDir, goldenNext+".log"))
	if err != nil {
		t.Fatal(err)
	}
	log, err := fsmtest.ReadLog(bytes.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	var again bytes.Buffer
	if err := fsmtest.WriteLog(&again, log); err != nil || !bytes.Equal(raw, again.Bytes()) {
		t.Fatalf("the log is not what it was written from: %v", err)
	}
	seen := map[string]bool{}
	for _, c := range log {
		if c.Data == nil {
			continue
		}
		e, err := fsm.DecodeEntry(c.Data)
		if err != nil {
			t.Fatal(err)
		}
		seen[e.Op] = true
	}
	for _, op := range fsm.Ops() {
		if !seen[op] {
			t.Errorf("the golden log lacks %s: record it anew with -update", op)
		}
	}
}

func TestBrokenLogsAreNotRead(t *testing.T) {
	t.Parallel()
	if _, err := fsmtest.ReadLog(strings.NewReader("{\"index\":1}\n{")); err == nil {
		t.Error("half a line was read")
	}
	if err := fsmtest.WriteLog(&bytes.Buffer{}, []fsm.Committed{{Index: 1, Data: []byte{9}}}); err == nil {
		t.Error("an entry of another version was written")
	}
}
