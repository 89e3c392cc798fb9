//go:build e2e

package cluster_test

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	writesWithin = 5 * time.Second // how soon writes go on after a leader is cut off
	writesTries  = 4               // one of which has to be that soon: a busy machine stands still by itself
)

// site is three nodes, each in a network namespace of its own, on a bridge in
// the namespace of the test.
type site struct {
	*harness.Cluster
	t    *testing.T
	wrap func(i int) []string // program and arguments in front of a node's agent; nil: it is put into its network
}

func nodeAddress(i int) string { return fmt.Sprintf("10.77.0.%d", i+1) }

// makeSite makes the network and the cluster in it.
func makeSite(t *testing.T) *site {
	t.Helper()
	return makeSiteOf(t, func(*site, int) {})
}

// makeSiteOf is makeSite. prepare is called for each machine before its agent
// starts.
func makeSiteOf(t *testing.T, prepare func(s *site, i int)) *site {
	t.Helper()
	return makeSiteIn(t, nil, prepare)
}

// makeSiteIn is makeSiteOf, with agents behind wrap.
func makeSiteIn(t *testing.T, wrap func(i int) []string, prepare func(s *site, i int)) *site {
	t.Helper()
	return makeSiteWith(t, 3, wrap, prepare)
}

// makeSiteWith is makeSiteIn, with so many machines.
func makeSiteWith(t *testing.T, machines int, wrap func(i int) []string, prepare func(s *site, i int)) *site {
	t.Helper()
	s, key := makeHub(t, machines)
	s.wrap = wrap
	for i := range machines {
		s.plug(i)
		s.make(i, key, nodeAddress(i))
		prepare(s, i)
		s.Nodes[i].Start()
		s.Nodes[i].Ready(60 * time.Second)
	}
	s.allVote()
	return s
}

// makeHub makes the bridge that so many machines will be on, and says where the admin key
// will be.
func makeHub(t *testing.T, machines int) (s *site, key string) {
	t.Helper()
	harness.IP(t, "link", "add", "hub", "type", "bridge")
	harness.IP(t, "address", "add", "10.77.0.254/24", "dev", "hub")
	harness.IP(t, "link", "set", "hub", "up")
	dir := harness.ShortDir(t)
	first := filepath.Join(dir, "node1", "data")
	key = filepath.Join(dir, "admin.key")
	addresses := make([]string, machines)
	for i := range addresses {
		addresses[i] = nodeAddress(i) + ":7443"
	}
	return &site{t: t, Cluster: harness.Own(t, dir, "DEBVISOR_ADDR="+strings.Join(addresses, ","),
		"DEBVISOR_CACERT="+filepath.Join(first, "ca.pem"), "DEBVISOR_KEY_FILE="+key)}, key
}

// found makes the cluster on the first machine, or a node of it on another one,
// and starts its agent with further arguments.
func (s *site) found(i int, key, address string, args ...string) {
	s.t.Helper()
	s.make(i, key, address)
	s.Nodes[i].Start(args...)
	s.Nodes[i].Ready(60 * time.Second)
}

// make is found without its start.
func (s *site) make(i int, key, address string) {
	s.t.Helper()
	s.add(i, address)
	if i == 0 {
		s.inside(i, 0, append([]string{"init", "--key-file", key}, place(s.Nodes[i])...)...)
		s.ReadKey(key)
	} else {
		s.admit(i, s.Nodes[0])
	}
}

// add configures the node of a machine.
func (s *site) add(i int, address string) {
	s.t.Helper()
	wrap := []string{"ip", "netns", "exec", netns(i)}
	if s.wrap != nil {
		wrap = s.wrap(i)
	}
	s.Add(fmt.Sprintf("node%d", i+1), address+":7443", wrap...)
}

// admit has a node join through another one.
func (s *site) admit(i int, through *harness.Node) {
	s.t.Helper()
	s.inside(i, 0, append([]string{"join", token(s.t, s.Cluster) + "@" + through.Address}, place(s.Nodes[i])...)...)
}

func (s *site) allVote() {
	s.t.Helper()
	harness.Until(s.t, 30*time.Second, "all nodes vote", func() (bool, string) {
		r := s.Run("cluster", "status", "-o", "json")
		return strings.Count(r.Stdout, `"voter": true`) == 3, r.String()
	})
}

func netns(i int) string { return fmt.Sprintf("n%d", i+1) }
func cable(i int) string { return fmt.Sprintf("cable%d", i+1) }

// card is the address of a machine's network card.
func card(i int) net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 0, byte(i + 1)} }

// plug makes the namespace of a node and its cable to the bridge.
func (s *site) plug(i int) {
	s.t.Helper()
	harness.IP(s.t, "netns", "add", netns(i))
	harness.IP(s.t, "link", "add", cable(i), "type", "veth", "peer", "name", "eth0", "address", card(i).String(), "netns", netns(i))
	harness.IP(s.t, "link", "set", cable(i), "master", "hub", "up")
	harness.IP(s.t, "-n", netns(i), "link", "set", "lo", "up")
	harness.IP(s.t, "-n", netns(i), "address", "add", nodeAddress(i)+"/24", "dev", "eth0")
	harness.IP(s.t, "-n", netns(i), "link", "set", "eth0", "up")
}

// inside runs a command on the machine of a node.
func (s *site) inside(i, status int, args ...string) harness.Result {
	s.t.Helper()
	env := slices.Concat(s.Env, []string{"DEBVISOR_TIMEOUT=15s"}) // a minority refuses for that long
	r := harness.RunProgram(s.t, env, "ip", append([]string{"netns", "exec", netns(i), harness.Binary(s.t)}, args...)...)
	if r.Status != status {
		s.t.Fatalf("on node%d: exit status %d, want %d:\n%v", i+1, r.Status, status, r)
	}
	return r
}

// index is the place of a node in the site.
func (s *site) index(n *harness.Node) int {
	for i, other := range s.Nodes {
		if n == other {
			return i
		}
	}
	s.t.Fatalf("%s is not of this site", n.Name)
	return 0
}

// isolate takes a node's cable off the bridge; heal puts it back. Connections
// stay open on both sides and hear nothing any more.
func (s *site) isolate(i int) { harness.IP(s.t, "link", "set", cable(i), "nomaster") }
func (s *site) heal(i int)    { harness.IP(s.t, "link", "set", cable(i), "master", "hub") }

// mute makes what one node sends to another go nowhere; the other way is open.
func (s *site) mute(from, to int) {
	harness.IP(s.t, "-n", netns(from), "neighbour", "replace", nodeAddress(to), "lladdr", "02:00:00:00:de:ad", "dev", "eth0", "nud", "permanent")
}

func (s *site) unmute(from, to int) {
	harness.IP(s.t, "-n", netns(from), "neighbour", "delete", nodeAddress(to), "dev", "eth0")
}

// TestPartition cuts the leader off, and then one way only. The minority
// refuses changes and keeps its guests; the majority goes on; healed, all are
// the same.
func TestPartition(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := makeSite(t)
		load := harness.StartLoad(t, s.Cluster, 3)
		load.Grow(20, 20*time.Second)
		s.inTime("isolated", func() time.Duration { return s.leaderIsCutOff(load) })
		s.inTime("mute", func() time.Duration { return s.leaderIsMute(load) })
		s.followerHearsNothing(load)
		acked := load.Stop()
		s.Converge(30 * time.Second)
		for _, n := range s.Nodes {
			s.Holds(s.Client(20*time.Second, n), acked)
		}
	})
}

// leaderIsCutOff returns how long writes stood still.
func (s *site) leaderIsCutOff(load *harness.Load) time.Duration {
	s.t.Helper()
	leader := s.Leader()
	i := s.index(leader)
	s.Must("vm", "create", "local", "--cpus", "1", "--memory", "64MiB", "--node", leader.Name)
	was := waitRunning(s.t, s.Client(10*time.Second), "local", 30*time.Second)

	s.isolate(i)
	took := load.Grow(20, 20*time.Second)
	s.t.Logf("leader %s isolated: the majority acknowledged nothing for %v", leader.Name, took)
	r := s.inside(i, 6, "tenant", "create", "minority", "--addr", leader.Address)
	contains(s.t, r, "the cluster has no leader") // and not that it may have happened
	s.t.Logf("the minority refused after %v: %s", r.Took.Round(time.Millisecond), strings.TrimSpace(r.Stderr))
	s.inside(i, 6, "cluster", "status", "--addr", leader.Address)
	if len(s.Others(leader)) != 2 || s.Leader(s.Others(leader)...) == leader {
		s.t.Error("the majority has no leader of its own")
	}

	s.heal(i)
	healed := harness.Until(s.t, 30*time.Second, leader.Name+" follows again", func() (bool, string) {
		status, err := leader.Status(2 * time.Second)
		if err != nil {
			return false, err.Error()
		}
		return status.Leader != "" && status.Leader != leader.Name, "leader " + status.Leader
	})
	s.t.Logf("%s followed %v after the cut was healed", leader.Name, healed.Round(time.Millisecond))
	s.Wants(3, "tenant", "show", "minority")
	if is := waitRunning(s.t, s.Client(10*time.Second), "local", 30*time.Second); !is.StartedAt.Equal(was.StartedAt) || is.Gen != was.Gen {
		s.t.Errorf("the guest of the minority was touched:\nbefore %+v\nafter  %+v", was, is)
	}
	s.Must("vm", "delete", "local", "--yes")
	return took
}

// inTime breaks something until writes went on soon enough.
func (s *site) inTime(what string, breaks func() time.Duration) {
	s.t.Helper()
	for try := 1; ; try++ {
		took := breaks()
		if took <= writesWithin {
			return
		}
		if try == writesTries {
			s.t.Fatalf("%s: writes stood still for %v, want at most %v", what, took, writesWithin)
		}
	}
}

// leaderIsMute lets the leader hear everything and say nothing. It returns how long
// writes stood still.
func (s *site) leaderIsMute(load *harness.Load) time.Duration {
	s.t.Helper()
	leader := s.Leader()
	i := s.index(leader)
	for _, other := range s.Others(leader) {
		s.mute(i, s.index(other))
	}
	took := load.Grow(20, 20*time.Second)
	s.t.Logf("leader %s mute: no write was acknowledged for %v", leader.Name, took)
	for _, other := range s.Others(leader) {
		s.unmute(i, s.index(other))
	}
	load.Grow(20, 20*time.Second)
	return took
}

// followerHearsNothing cuts the way from the leader to one follower, which
// must not disturb the others.
func (s *site) followerHearsNothing(load *harness.Load) {
	s.t.Helper()
	leader := s.Leader()
	deaf := s.Others(leader)[0]
	s.mute(s.index(leader), s.index(deaf))
	load.Grow(100, 30*time.Second)
	harness.Pause(3 * time.Second) // many election timeouts
	load.Grow(50, 20*time.Second)
	s.t.Logf("%s did not hear %s; leader afterwards: %s", deaf.Name, leader.Name, s.Leader().Name)
	s.unmute(s.index(leader), s.index(deaf))
	load.Grow(20, 20*time.Second)
}
