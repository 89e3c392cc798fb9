//go:build soak

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/measure"
)

const (
	mostMembers  = 5
	oldDiskTries = 3               // to start a node that was set back: it asks the others for a second only
	askedEvery   = 2 * time.Second // by the leader, how far each node is
	removedFor   = "goes back to the vendor"
)

// TestHTTPIsLinearizableWhileMembersChange checks the same while one node becomes three, five
// and three again, the leader is removed, and a node is set back and comes again.
func TestHTTPIsLinearizableWhileMembersChange(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) { changingMembers(t) })
}

// members is a site whose nodes come and go.
type members struct {
	*breaker
	here []*harness.Node
}

// changingMembers returns how many operations were checked.
func changingMembers(t *testing.T) (operations int, met map[string]int) {
	s, key := makeHub(t, mostMembers)
	for i := range mostMembers {
		s.plug(i)
		if i > 0 {
			s.add(i, nodeAddress(i))
			continue
		}
		s.make(i, key, nodeAddress(i))
	}
	m := &members{breaker: newBreaker(s, time.Second)}
	m.begin(0)
	operations = linearizable(t, s.Cluster, func() []*harness.Node {
		m.join(1, 2)
		m.vote(3)
		m.promoteWithoutOne()
		m.setBack()
		m.everything() // while the node that came again catches up, and waits for its vote
		m.removeTwo()
		m.vote(3)
		return m.here
	})
	t.Logf("NOTE: changes of membership: %s", measure.List(m.met, ""))
	return operations, m.met
}

// begin starts the agent of a node that is a member.
func (m *members) begin(i int) {
	m.t.Helper()
	n := m.Nodes[i]
	n.Start()
	n.Ready(time.Minute)
	m.here = append(m.here, n)
}

func (m *members) join(machines ...int) {
	m.t.Helper()
	for _, i := range machines {
		m.admit(i, m.Leader())
		m.begin(i)
		m.met["a node joins"]++
	}
}

// vote waits until so many vote, and those are all members that Raft knows.
func (m *members) vote(want int) {
	m.t.Helper()
	took := harness.Until(m.t, time.Minute, fmt.Sprintf("%d vote", want), func() (bool, string) {
		status, err := m.Leader().Status(5 * time.Second)
		if err != nil {
			return false, err.Error()
		}
		voters := votersOf(status)
		return voters == want && len(status.Members) == want, fmt.Sprintf("%d of %d vote", voters, len(status.Members))
	})
	m.t.Logf("%d voters after %v", want, took.Round(time.Millisecond))
}

// follower is a member that does not lead, and not the first one, whose CA certificate the
// clients read.
func (m *members) follower() *harness.Node {
	m.t.Helper()
	leader := m.Leader()
	fit := slices.DeleteFunc(slices.Clone(m.here), func(n *harness.Node) bool { return n == leader || n == m.Nodes[0] })
	return fit[m.random.IntN(len(fit))]
}

// promoteWithoutOne lets two nodes join and vote while a voter is cut off.
func (m *members) promoteWithoutOne() {
	m.t.Helper()
	off := m.follower()
	m.frames = 0
	m.lose("", between([]int{m.index(off)}, m.all())...)
	m.join(3, 4)
	m.vote(mostMembers)
	m.heal()
	if m.frames == 0 {
		m.t.Errorf("%s was not cut off: no packet was lost", off.Name)
	}
	off.Ready(time.Minute)
	m.met["two nodes are promoted while a voter is cut off"]++
}

// setBack gives a node an older copy of its disk, which it has to refuse. Removed and with an
// empty disk it joins again.
func (m *members) setBack() {
	m.t.Helper()
	n := m.follower()
	old, kept := filepath.Join(n.Dir, "older"), n.DataDir()
	n.Kill()
	if err := errors.Join(os.Remove(filepath.Join(kept, "local.sock")), os.CopyFS(old, os.DirFS(kept))); err != nil { // a socket is no file
		m.t.Fatal(err)
	}
	for try := 1; ; try++ {
		n.Start()
		n.Ready(time.Minute)
		m.heardOf(n)
		n.Kill()
		if err := os.RemoveAll(kept); err != nil {
			m.t.Fatal(err)
		}
		if err := os.CopyFS(kept, os.DirFS(old)); err != nil {
			m.t.Fatal(err)
		}
		if m.refuses(n) {
			break
		}
		if try == oldDiskTries {
			m.t.Fatalf("%s goes on with an older copy of its disk", n.Name)
		}
	}
	m.leave(n, "its disk was set back")
	if err := os.RemoveAll(kept); err != nil {
		m.t.Fatal(err)
	}
	m.join(m.index(n))
	m.met["a node refuses an older copy of its disk, and joins again with an empty one"]++
}

// heardOf waits until a node has what was written by now, and its leader has heard of that.
func (m *members) heardOf(n *harness.Node) {
	m.t.Helper()
	status, err := m.Leader().Status(10 * time.Second)
	if err != nil {
		m.t.Fatal(err)
	}
	reached := status.Index
	harness.Until(m.t, time.Minute, n.Name+" has what was written", func() (bool, string) {
		status, err := n.Status(10 * time.Second)
		return err == nil && status.Index > reached, fmt.Sprintf("%v, want index %d", err, reached)
	})
	harness.Pause(askedEvery * 2)
}

// refuses starts a node and reports whether it ends because its disk is an older copy.
func (m *members) refuses(n *harness.Node) bool {
	m.t.Helper()
	p := n.Start()
	refused := false
	harness.Until(m.t, time.Minute, n.Name+" ends or serves", func() (bool, string) {
		select {
		case <-p.Ended():
			refused = strings.Contains(p.Log(), "an old copy")
			return true, ""
		default:
		}
		status, err := n.Status(time.Second)
		return err == nil && status.Leader != "", fmt.Sprint(err)
	})
	if !refused {
		m.t.Logf("%s was not refused: %s", n.Name, p.Log())
		n.Kill()
	}
	return refused
}

// leave ends a membership. It is refused, and repeated, until those that are left could decide
// without the node: one that was removed a moment ago still counts, and a new leader has yet to
// hear the others.
func (m *members) leave(n *harness.Node, reason string) {
	m.t.Helper()
	harness.Until(m.t, time.Minute, n.Name+" may be removed", func() (bool, string) {
		r := m.Run("node", "remove", n.Name, "--reason", reason, "--yes")
		if r.Status == 0 {
			return true, ""
		}
		if r.Status != 4 || !strings.Contains(r.Stderr, "retry in a few seconds") {
			m.t.Fatalf("%s cannot be removed: %v", n.Name, r)
		}
		m.met["a removal is refused and repeated"]++
		return false, r.String()
	})
	m.here = slices.DeleteFunc(m.here, func(other *harness.Node) bool { return other == n })
}

// removeTwo ends the membership of the leader, and at once that of another node. Their processes
// end with the reason.
func (m *members) removeTwo() {
	m.t.Helper()
	leader := m.Leader()
	m.leave(leader, removedFor)
	other := m.follower()
	m.leave(other, removedFor)
	for _, n := range []*harness.Node{leader, other} {
		p := n.Process()
		if status := p.Exit(m.t, time.Minute); status != 78 {
			m.t.Errorf("%s was removed and ended with status %d, want 78\n%s", n.Name, status, p.Log())
		}
		saysRemoved(m.t, p)
	}
	m.met["the leader is removed, and at once another node"]++
}
