//go:build e2e

package cluster_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	// decidedWithin is when the VM runs elsewhere, unless this machine was so busy that a connection
	// of the leader broke: it cannot be opened again.
	decidedWithin = 30 * time.Second
	decideTries   = 4
)

// TestGossipDecidesNothing has one host that gossip finds well and that cannot renew its lease,
// and one that gossip finds dead and that renews it. The VM of the first one runs elsewhere,
// once; that of the second one stays.
func TestGossipDecidesNothing(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := makeSupervised(t, nobody)
		for try := range decideTries {
			if s.gossipIsWrong(try) {
				return
			}
			t.Logf("nothing was decided within %v: this machine is busy", decidedWithin)
		}
		t.Fatalf("the VM of a host that renews no lease did not run elsewhere, or gossip found nobody dead, in %d tries", decideTries)
	})
}

// gossipIsWrong reports whether anything was decided.
func (s *supervised) gossipIsWrong(try int) bool {
	s.t.Helper()
	leader := s.Leader()
	others := s.Others(leader)
	heard, unheard := s.index(others[0]), s.index(others[1]) // by gossip
	moves, stays := s.runOn(s.Nodes[heard], fmt.Sprint("moves", try)), s.runOn(s.Nodes[unheard], fmt.Sprint("stays", try))
	epoch, kept := s.node(heard).Epoch, s.node(unheard).Epoch

	s.awaitGossip(heard)
	s.awaitGossip(unheard)
	began := time.Now()
	s.misleadGossip(heard, unheard)
	heal := sync.OnceFunc(func() { nft(s.t, "", "delete", "table", "bridge", "misled") })
	defer heal()
	for found := false; !found; harness.Pause(20 * time.Millisecond) {
		if time.Since(began) > decidedWithin {
			return false
		}
		all := s.written(moves.Name)
		found = all[len(all)-1].gen > moves.Gen && s.gossipSays(leader, unheard)
	}
	b := s.writes(moves.Name, moves.Gen+1, "")
	s.t.Logf("the VM of a host that gossip finds well runs on %s after %v", b.host, time.Since(began).Round(10*time.Millisecond))
	if b.host == moves.Owner {
		s.t.Errorf("it writes %+v, and its host renews no lease", b)
	}
	if n := s.node(heard); n.Lease != api.NodeFenced || n.Epoch != epoch {
		s.t.Errorf("%s is %s at epoch %d, want it fenced at %d", n.Name, n.Lease, n.Epoch, epoch)
	}
	if n := s.node(unheard); n.Lease != api.NodeLive || n.Epoch != kept {
		s.t.Errorf("%s is %s at epoch %d, want it live at %d: it renews its lease", n.Name, n.Lease, n.Epoch, kept)
	}
	if is := s.writes(stays.Name, stays.Gen, stays.Owner); is.gen != stays.Gen {
		s.t.Errorf("the VM of a host that renews its lease was given away: %+v", is)
	}
	if rules := nft(s.t, "", "list", "counter", "bridge", "misled", "heard"); strings.Contains(rules, "packets 0 ") {
		s.t.Errorf("no gossip of %s got through:\n%s", moves.Owner, rules)
	}
	heal()
	s.gone(heard, moves.Name)
	if is := s.writes(moves.Name, b.gen, b.host); is.gen != b.gen {
		s.t.Errorf("it was started once more when its former host was back: %+v after %+v", is, b)
	}
	return true
}

// awaitGossip waits until a machine gossips. A new node can join a round late, and needs a connection for that.
func (s *supervised) awaitGossip(i int) {
	s.t.Helper()
	const script = "table bridge watched {\ncounter sent {}\nchain wires {\ntype filter hook forward priority 0\n" +
		"iifname %s ip protocol udp counter name sent\n}\n}\n"
	nft(s.t, fmt.Sprintf(script, cable(i)), "-f", "-")
	defer nft(s.t, "", "delete", "table", "bridge", "watched")
	harness.Until(s.t, time.Minute, s.Nodes[i].Name+" gossips", func() (bool, string) {
		counter := nft(s.t, "", "list", "counter", "bridge", "watched", "sent")
		return !strings.Contains(counter, "packets 0 "), counter
	})
}

// misleadGossip lets one machine gossip and nothing else, and another one neither gossip nor open
// a connection, over which it would gossip as well: those that it has go on.
func (s *supervised) misleadGossip(heard, unheard int) {
	s.t.Helper()
	var script strings.Builder
	script.WriteString("table bridge misled {\ncounter heard {}\nchain wires {\ntype filter hook forward priority 0\n")
	for _, end := range []string{"iifname", "oifname"} {
		fmt.Fprintf(&script, "%s %s ip protocol tcp drop\n", end, cable(heard))
		fmt.Fprintf(&script, "%s %s ip protocol udp drop\n", end, cable(unheard))
		fmt.Fprintf(&script, "%s %s tcp flags & (syn | ack) == syn drop\n", end, cable(unheard))
	}
	fmt.Fprintf(&script, "iifname %s ip protocol udp counter name heard\n}\n}\n", cable(heard))
	nft(s.t, script.String(), "-f", "-")
}

// gossipSays reports whether a node has heard by gossip that another one is dead, and nothing
// else is wrong with that.
func (s *supervised) gossipSays(n *harness.Node, dead int) bool {
	status, err := n.Status(2 * time.Second)
	if err != nil {
		return false
	}
	for _, m := range status.Members {
		if m.Name == s.Nodes[dead].Name {
			return strings.Contains(m.Reason, "(gossip)")
		}
	}
	return false
}
