//go:build e2e

package agent_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/fsm"
)

func TestAChangeThatCutsTheNodeOffIsTakenBackAndReported(t *testing.T) {
	t.Parallel()
	h := one(t)
	v := natNetwork(t, h)
	h.network.CutWhenTried(func(cut bool) { h.log.broken.Store(cut) })
	h.create(v)
	h.until("the change is taken back and the node says so", func(view *fsm.View) bool {
		problems := fsm.Nodes.Get(view, h.name).Network.Problems
		return len(problems) == 1 && problems[0].Network == "default/inside" && strings.Contains(problems[0].Reason, "taken back")
	})
	h.network.CutWhenTried(nil)
	n := *fsm.Networks.Get(h.log.f.Read(), "default/inside")
	n.Description = "repeated"
	put(h, fsm.Networks.Put, n)
	h.until("another revision is tried, and stays", func(view *fsm.View) bool {
		return len(fsm.Nodes.Get(view, h.name).Network.Problems) == 0
	})
}
