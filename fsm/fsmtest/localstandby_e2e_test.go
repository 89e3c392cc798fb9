//go:build e2e

package fsmtest_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/fsm"
)

// A standby needs many steps, so these logs take them more often than others, between the edits that could disturb them.
func TestRandomLogsWithStandbysKeepEveryPromise(t *testing.T) {
	t.Parallel()
	var disturbing []string
	for _, op := range fsm.Ops() {
		kind, _, _ := strings.Cut(op, ".")
		if strings.Contains(" vm volume replica instance node task trash snapshot backup backup_store pool cluster ", " "+kind+" ") {
			disturbing = append(disturbing, op)
		}
	}
	accepted := map[string]int{}
	for seed := range uint64(20) {
		source := seeded(seed)
		g := newGenerator(t, source)
		m := grow(t, g, 1, nil)
		for range 500 {
			before := m.FSM.Read()
			op := fsm.PromoteStandby.Op()
			if source.IntN(3) == 0 {
				op = disturbing[source.IntN(len(disturbing))]
			}
			e := g.Make(before, op)
			out, y, err := m.Append(e)
			if err == nil {
				err = check(m, before, e, out, y)
			}
			if err != nil {
				t.Errorf("seed %d, entry %d, %s %s: %v", seed, m.FSM.Index(), e.Op, e.Body, err)
				break
			}
			if out.Err == nil {
				accepted[e.Op]++
			}
		}
	}
	for _, op := range fsm.Ops() {
		if strings.HasPrefix(op, "standby.") && op != fsm.CollectStandbyGarbage.Op() && accepted[op] == 0 {
			t.Errorf("%s was never accepted", op)
		}
	}
	t.Logf("%d promotions", accepted[fsm.PromoteStandby.Op()])
}
