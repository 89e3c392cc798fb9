//go:build e2e

package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/fsm"
)

func TestALeaderSurvivesAReplayThatOutlastsTheCommitDeadline(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.waitLeader()
	for i := range 40 { // few enough for one batch of Raft
		var in fsm.Operations
		for j := range 500 {
			body := fmt.Appendf(nil, `{"name":"t%d-%d","description":%q}`, i, j, strings.Repeat("x", 120))
			in.Operations = append(in.Operations, fsm.Operation{Op: "tenant.put", Body: body})
		}
		c.must(n, fsm.ApplyMany.Entry(in))
	}
	n.kill()
	n.cfg.CommitDeadline = 3 * time.Second
	tenants := 0
	n.cfg.Applied = func(view *fsm.View) { // a slow machine: 6 s for the whole log
		<-time.After(time.Duration(fsm.Tenants.Len(view)-tenants) * 300 * time.Microsecond)
		tenants = fsm.Tenants.Len(view)
	}
	n.restart()
	c.must(c.waitLeader(), tenant("after"))
	select {
	case <-n.ended:
		t.Fatalf("the leader ended: %v", n.fatal[0].Err)
	default:
	}
}
