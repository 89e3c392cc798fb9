//go:build e2e

package fsmtest_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

// TestRandomLogsKeepEveryPromise is a few long logs; together they must have
// met every operation both accepted and refused. The checks cost thirty times as much as a log, so further logs, which search for
// rare outcomes, check only the operations that are still missing one.
func TestRandomLogsKeepEveryPromise(t *testing.T) {
	t.Parallel()
	const logs, logsMax, long = 24, 400, 1400
	accepted, refused := map[string]int{}, map[string]int{}
	never := map[string]bool{ // by their nature
		"accepted " + fsm.ActivateVersion.Op():       true, // a new cluster has the newest version
		"accepted " + fsm.Configs.Kind() + ".delete": true,
		"refused " + fsm.RenewNodes.Op():             true, // what does not hold is passed over
	}
	for _, op := range fsm.Ops() {
		if strings.HasPrefix(op, "standby.") { // TestRandomLogsWithStandbysKeepEveryPromise reaches these
			never["accepted "+op] = true
			never["refused "+op] = true
		}
	}
	unseen := func(op string) bool {
		return accepted[op] == 0 && !never["accepted "+op] || refused[op] == 0 && !never["refused "+op]
	}
	for seed := uint64(0); seed < logs || seed < logsMax && slices.ContainsFunc(fsm.Ops(), unseen); seed++ {
		grow(t, newGenerator(t, seeded(seed)), long, func(m *fsmtest.Machine, before *fsm.View, e fsm.Entry, out fsm.Outcome, y *fsm.Yield) {
			if seed >= logs && !unseen(e.Op) {
				return
			}
			if out.Err == nil {
				accepted[e.Op]++
			} else {
				refused[e.Op]++
			}
			if err := check(m, before, e, out, y); err != nil {
				t.Fatalf("seed %d, entry %d, %s %s: %v", seed, m.FSM.Index(), e.Op, e.Body, err)
			}
		})
	}
	for _, op := range fsm.Ops() {
		if accepted[op] == 0 && !never["accepted "+op] {
			t.Errorf("%s was never accepted (refused %d times): the log is blind for it", op, refused[op])
		}
		if refused[op] == 0 && !never["refused "+op] {
			t.Errorf("%s was never refused (accepted %d times): the log is blind for it", op, accepted[op])
		}
	}
}
