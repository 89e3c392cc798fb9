package control_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestAHostWhoseClockRunsWrongFailsOverNoMore: its guests could go on for longer than
// the leader waits.
func TestAHostWhoseClockRunsWrongFailsOverNoMore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		rates := map[string]float64{"node1": 1, "node2": .9, "node3": 1, "node4": 1.01}
		for n := 1; n <= len(rates); n++ {
			if n > 1 {
				c.join(n, "", false)
			}
			c.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(n), Nonce: "n", Address: "127.0.0.1:7443", HostClass: api.HostClassB}))
		}
		l := lead(t, c, newControl(t, c, nil), 2)
		defer l.stop()
		begun := time.Now()
		for time.Since(begun) < 2*time.Minute {
			for node, rate := range rates {
				sent := float64((time.Hour + time.Since(begun)).Microseconds())
				_ = l.Renew(fsm.Renewal{Node: node, Epoch: 1, Seq: uint64(sent * rate)})
			}
			pass(500 * time.Millisecond)
		}
		for n := 1; n <= len(rates); n++ {
			node := c.node(n)
			if wrong := n == 2; (node.Class() == api.HostClassD) != wrong || strings.Contains(node.HostClassText, "runs 10% slow") != wrong {
				t.Errorf("%s, whose clock runs at %v, is of class %s: %q", node.Name, rates[node.Name], node.Class(), node.HostClassText)
			}
		}
	})
}
