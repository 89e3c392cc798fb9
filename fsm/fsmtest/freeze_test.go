package fsmtest_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

var freeze = flag.Bool("freeze", false, "write the logs of the newest cluster version, unless it has some")

const (
	freezeCandidates = 192  // random logs to choose from
	freezeEntries    = 1400 // in each of them
)

// candidate is a random log, with the results that it contains, e.g. "vm.put accepted".
type candidate struct {
	*fsmtest.Machine
	results map[string]bool
}

// freezeLogs records a few logs that together accept and refuse every operation that any candidate does.
func freezeLogs(t *testing.T) {
	path := func(n int) string { return filepath.Join(goldenDir, fmt.Sprintf("v%d-%d", fsm.VersionMax, n)) }
	if _, err := os.Stat(path(1) + ".json"); !os.IsNotExist(err) {
		t.Fatalf("cluster version %d is already frozen", fsm.VersionMax)
	}
	var candidates []candidate
	for seed := range uint64(freezeCandidates) {
		candidates = append(candidates, newCandidate(t, seed))
	}
	recorded := map[string]bool{}
	for n := 1; ; n++ {
		best := slices.MaxFunc(candidates, func(a, b candidate) int { return len(a.results) - len(b.results) })
		if len(best.results) == 0 {
			break
		}
		best.write(t, path(n))
		maps.Copy(recorded, best.results)
		for _, c := range candidates {
			maps.DeleteFunc(c.results, func(result string, _ bool) bool { return recorded[result] })
		}
	}
	missing := slices.DeleteFunc(slices.Clone(fsm.Ops()), func(op string) bool { return recorded[op+" accepted"] })
	t.Logf("of %d operations, no log accepts %v", len(fsm.Ops()), missing)
}

func newCandidate(t *testing.T, seed uint64) candidate {
	g := newGenerator(t, seeded(seed))
	c := candidate{grow(t, g, 1, nil), map[string]bool{fsm.InitCluster.Op() + " accepted": true}}
	for i := range freezeEntries {
		var e fsm.Entry
		if seed%8 == 0 && i%3 != 0 { // a standby needs more steps than chance takes
			e = g.Make(c.FSM.Read(), fsm.PromoteStandby.Op())
		} else {
			e = g.Next(c.FSM.Read())
		}
		out, _, err := c.Append(e)
		switch {
		case err != nil:
			t.Fatal(err)
		case out.Err == nil:
			c.results[e.Op+" accepted"] = true
		default:
			c.results[e.Op+" refused"] = true
		}
	}
	return c
}

func (c candidate) write(t *testing.T, path string) {
	var log bytes.Buffer
	packed := gzip.NewWriter(&log)
	if err := errors.Join(fsmtest.WriteLog(packed, c.Log), packed.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".log.gz", log.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	hashes, err := json.MarshalIndent(result(t, c.FSM), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".json", append(hashes, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}
