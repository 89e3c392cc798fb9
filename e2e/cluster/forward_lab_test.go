//go:build lab

package cluster_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins/dir"
)

const (
	clusterAddress = "10.77.0.10"
	forwardedFile  = `
network "inside" {
  driver  = "nat"
  span    = "cluster"
  subnets = ["10.80.0.0/24", "fd80::/64"]
}
vm "web" {
  cpus   = 1
  memory = "128MiB"
  ha     = "lease"
  disk "root" {
    image = "tiny"
    pool  = "everywhere"
  }
  nic {
    network   = "inside"
    addresses = ["10.80.0.7", "fd80::7"]
  }
}
forward "four" {
  vm      = "web"
  address = "10.77.0.50"
  ports   = ["tcp/80:7"]
}
forward "six" {
  vm      = "web"
  address = "fd77::50"
}
forward "port" {
  vm    = "web"
  ports = ["tcp/20007:7"]
  from  = ["10.77.0.254/32"]
}
`
	greeter = "ip addr add 10.80.0.7/24 dev eth0; ip route add default via 10.80.0.1; ip addr add fd80::7/64 dev eth0; " +
		"ip -6 route add default via fd80::1; nc -ll -p 7 -e echo hello &\n"
)

// TestRealForwardsFollowTheirGuest connects from the hosts' LAN. It logs its timings, and does not judge them.
func TestRealForwardsFollowTheirGuest(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHostsWith(t, (*realHosts).shareNetwork)
		harness.IP(t, "address", "add", "fd77::254/64", "dev", "hub", "nodad")
		s.Must("cluster", "set", "--floating-ranges", "10.77.0.50-10.77.0.199,fd77::50", "--forward-ports", "20000-29999",
			"--api-address", clusterAddress)
		s.clusterAddressFollowsTheLeader()
		s.createForwarded(guest)
		s.enter(s.asked(), greeter, s.allForwardsAnswer)
		if r := s.Run("forward", "create", "taken", "--vm", "web", "--address", "10.77.0.102"); r.Status == 0 {
			t.Errorf("a second address of node2 was accepted: %v", r)
		}
		for range 3 {
			s.migrateForwarded()
		}
		t.Log(s.Must("why", "forward/four").Stdout)
		s.failOverForwarded()
	})
}

// shareNetwork moves a host's cable into the network namespace of its libvirt, where its agent then runs too.
func (s *realHosts) shareNetwork(i int) {
	for _, parent := range []string{s.Nodes[i].Dir, s.Dir} {
		if err := os.Chmod(parent, 0o711); err != nil { // dnsmasq runs as another user
			s.t.Fatal(err)
		}
	}
	path := s.labs[i].Nodes()[0].NetNS()
	harness.IP(s.t, "-n", netns(i), "link", "set", "eth0", "netns", path)
	if err := syscall.Mount(path, "/run/netns/"+netns(i), "", syscall.MS_BIND, ""); err != nil {
		s.t.Fatal(err)
	}
	harness.IP(s.t, "-n", netns(i), "link", "set", "eth0", "up")
	for _, address := range []string{nodeAddress(i) + "/24", nodeAddress(100+i) + "/24", fmt.Sprintf("fd77::%d/64", i+1)} {
		harness.IP(s.t, "-n", netns(i), "address", "add", address, "dev", "eth0")
	}
}

// awaitAPI waits for a verified, linearizable read at an address.
func (s *realHosts) awaitAPI(address string) {
	s.t.Helper()
	env := slices.Concat(s.Env, []string{"DEBVISOR_ADDR=" + net.JoinHostPort(address, "7443")})
	harness.Until(s.t, time.Minute, "the cluster address answers", func() (bool, string) {
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(address, "7443"), 100*time.Millisecond)
		if err != nil {
			return false, err.Error()
		}
		_ = conn.Close()
		r := harness.Run(s.t, env, "cluster", "show")
		return r.Status == 0, r.String()
	})
}

func (s *realHosts) awaitExpiry(i int, address string) {
	s.t.Helper()
	harness.Until(s.t, time.Minute, address+" is gone", func() (bool, string) {
		r := harness.RunProgram(s.t, nil, "ip", "-n", netns(i), "address")
		return r.Status == 0 && !strings.Contains(r.Stdout, address+"/"), r.String()
	})
}

func (s *realHosts) clusterAddressFollowsTheLeader() {
	for _, address := range []string{clusterAddress, "fd77::10", clusterAddress} {
		s.Must("cluster", "set", "--api-address", address)
		s.awaitAPI(address)
		leader := s.Leader()
		killed := time.Now()
		leader.Kill()
		s.awaitAPI(address)
		answered := time.Since(killed)
		s.awaitExpiry(s.index(leader), address)
		s.t.Logf("%s answered %v after the leader's death, and left its host after %v", address, answered, time.Since(killed))
		leader.Start()
		leader.Ready(time.Minute)
		s.allVote()
	}
}

func (s *realHosts) createForwarded(guest lab.Guest) {
	pool := filepath.Join(s.Dir, "everywhere")
	if err := os.Mkdir(pool, 0o711); err != nil {
		s.t.Fatal(err)
	}
	file := filepath.Join(s.Dir, "forwarded.hcl")
	for name, content := range map[string]string{filepath.Join(pool, dir.SharedMark): "", file: forwardedFile} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
	s.Must("pool", "create", "everywhere", "--path", pool, "--shared")
	s.Must("image", "create", "tiny", "--file", guest.Disk, "--format", "qcow2")
	s.Must("apply", "-f", file)
	waitRunning(s.t, s.asked(), "web", time.Minute)
}

func greets(address string) bool {
	conn, err := net.DialTimeout("tcp", address, 200*time.Millisecond)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	answer, _ := io.ReadAll(conn)
	return string(answer) == "hello\n"
}

func (s *realHosts) allForwardsAnswer() {
	s.t.Helper()
	addresses := []string{"10.77.0.50:80", "[fd77::50]:7", clusterAddress + ":20007"}
	for _, n := range s.Others(s.lost) {
		addresses = append(addresses, nodeAddress(s.index(n))+":20007")
	}
	for _, address := range addresses {
		took := harness.Until(s.t, time.Minute, address+" answers", func() (bool, string) { return greets(address), "no greeting" })
		if took > time.Second {
			s.t.Logf("%s took %v", address, took)
		}
	}
}

func (s *realHosts) migrateForwarded() {
	from := s.index(s.Node(instanceOf(s.t, s.asked(), "web").Owner))
	s.Must("vm", "migrate", "web", "--to", s.Nodes[(from+1)%3].Name)
	moved := instanceOf(s.t, s.asked(), "web")
	s.allForwardsAnswer()
	s.t.Logf("all forwards had answered %v after the migration to %s was committed", time.Since(moved.AssignedAt), moved.Owner)
	s.awaitExpiry(from, "10.77.0.50")
}

// failOverForwarded leaves the old host's kernel on the LAN, so that its addresses have to expire.
func (s *realHosts) failOverForwarded() {
	was := instanceOf(s.t, s.asked(), "web")
	s.lost = s.Node(was.Owner)
	killed := time.Now()
	s.lost.Kill()
	s.awaitExpiry(s.index(s.lost), "10.77.0.50")
	s.awaitExpiry(s.index(s.lost), "fd77::50")
	s.t.Logf("the leased addresses expired %v after the agent's death", time.Since(killed))
	c := s.asked()
	harness.Until(s.t, 3*time.Minute, "the VM runs on another node", func() (bool, string) {
		is := instanceOf(s.t, c, "web")
		return is != nil && is.Owner != was.Owner && is.State == api.InstanceRunning, fmt.Sprintf("%+v", is)
	})
	restarted := time.Since(killed)
	s.enter(c, greeter, s.allForwardsAnswer)
	s.t.Logf("the VM was restarted after %v, and had booted and answered at all forwards after %v", restarted, time.Since(killed))
}
