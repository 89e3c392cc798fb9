//go:build e2e

package floating_test

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/forward/lib/floating"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/bridge"
)

const (
	answerTimeout = 20 * time.Second
	silence       = 300 * time.Millisecond // that counts as no answer
)

// machine is a network namespace. On ports 22 and 80 it answers each message with "NAME:PORT CLIENT".
type machine struct {
	*testing.T
	name, path string
	forwarder  *floating.Forwarder
	protect    func(plugins.Protection)
	self       netip.Addr
}

// site has a client and two nodes on a LAN. Each node has a guest with the same address, which stands for one VM before and after a
// migration. The first node also has a neighbor of that guest.
type site struct {
	*testing.T
	six                          bool
	client, a, b, onA, onB, next *machine
}

func (s *site) address(four, six string, n int) netip.Prefix {
	if s.six {
		return netip.MustParsePrefix(fmt.Sprintf("%s%d/64", six, n))
	}
	return netip.MustParsePrefix(fmt.Sprintf("%s%d/24", four, n))
}

func (s *site) lanPrefix(n int) netip.Prefix { return s.address("192.0.2.", "2001:db8::", n) }
func (s *site) lan(n int) netip.Addr         { return s.lanPrefix(n).Addr() }
func (s *site) inside(n int) netip.Prefix    { return s.address("10.80.0.", "fd80::", n) }

func onSites(t *testing.T, run func(s *site)) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("requires root, for network namespaces")
	}
	for _, version := range []string{"IPv4", "IPv6"} {
		t.Run(version, func(t *testing.T) {
			s := &site{T: t, six: version == "IPv6", client: newMachine(t, "client")}
			s.client.sh("ip link add br0 up address 02:00:00:00:00:09 type bridge mcast_snooping 0; ip addr add %s dev br0", s.lanPrefix(9))
			s.a = s.node("nodea", 1)
			s.b = s.node("nodeb", 2)
			s.onA = s.guest("onA", s.a, 7)
			s.onB = s.guest("onB", s.b, 7)
			s.next = s.guest("next", s.a, 8)
			run(s)
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newMachine(t *testing.T, name string) *machine {
	var handle netns.NsHandle
	created := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		var err error
		handle, err = netns.New()
		created <- err
	}()
	must(t, <-created)
	t.Cleanup(func() { must(t, handle.Close()) })
	m := &machine{T: t, name: name, path: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(handle))}
	m.sh(`ip link set lo up; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad`)
	for _, port := range []string{":22", ":80"} {
		must(t, floating.Within(m.path, func() error { return m.serve(port) }))
	}
	return m
}

func (m *machine) sh(format string, args ...any) string {
	m.Helper()
	out, err := exec.Command("nsenter", "--net="+m.path, "dash", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
	if err != nil {
		m.Fatalf("%s on %s: %v: %s", fmt.Sprintf(format, args...), m.name, err, out)
	}
	return string(out)
}

func (m *machine) serve(port string) error {
	answer := func(client net.Addr) []byte {
		return fmt.Appendf(nil, "%s%s %s", m.name, port, netip.MustParseAddrPort(client.String()).Addr())
	}
	listener, err := net.Listen("tcp", port)
	if err != nil {
		return err
	}
	m.closeLater(listener)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				for _, err := conn.Read([]byte{0}); err == nil; _, err = conn.Read([]byte{0}) {
					_, _ = conn.Write(answer(conn.RemoteAddr()))
				}
				_ = conn.Close()
			}()
		}
	}()
	packets, err := net.ListenPacket("udp", port)
	if err != nil {
		return err
	}
	m.closeLater(packets)
	go func() {
		for _, client, err := packets.ReadFrom([]byte{0}); err == nil; _, client, err = packets.ReadFrom([]byte{0}) {
			_, _ = packets.WriteTo(answer(client), client)
		}
	}()
	return nil
}

func (m *machine) closeLater(c io.Closer) { m.Cleanup(func() { _ = c.Close() }) }

func (s *site) plug(name string, into *machine, address netip.Prefix) *machine {
	m := newMachine(s.T, name)
	m.self = address.Addr()
	into.sh("ip link add name %s up master br0 type veth peer name eth0 netns %s", strings.ToLower(name), m.path)
	m.sh("ip link set eth0 up; ip addr add %s dev eth0; until ip link show eth0 | grep -q 'state UP'; do sleep 0.05; done", address)
	return m
}

// node has the real rules of a NAT network. Its guests may reach the client and the nodes.
func (s *site) node(name string, n int) *machine {
	m := s.plug(name, s.client, s.lanPrefix(n))
	m.forwarder = &floating.Forwarder{Table: "forwards", File: filepath.Join(s.TempDir(), "addresses")}
	m.sh("ip link add br0 up address 02:00:00:00:00:01 type bridge mcast_snooping 0; ip addr add %s dev br0", s.inside(1))
	m.routes(1)
	network, err := bridge.Open(bridge.Config{ClusterID: "test", Dir: s.TempDir(), NetNS: m.path})
	must(s.T, err)
	s.Cleanup(network.Close)
	m.protect = func(p plugins.Protection) {
		p.NATAllow = only(s.lan(1), s.lan(2), s.lan(9))
		p.Networks = []plugins.NetworkSpec{{Bridge: "br0", NAT: true, Private: true, Gateways: []netip.Prefix{s.inside(1)}}}
		must(s.T, network.Protect(s.Context(), p))
	}
	m.protect(plugins.Protection{})
	return m
}

func (m *machine) routes(on int) {
	m.sh("echo %d | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding", on)
}

func (s *site) guest(name string, node *machine, n int) *machine {
	m := s.plug(name, node, s.inside(n))
	m.sh("ip route add default via %s", s.inside(1).Addr())
	return m
}

func only(addresses ...netip.Addr) (all []netip.Prefix) {
	for _, a := range addresses {
		all = append(all, netip.PrefixFrom(a, a.BitLen()))
	}
	return all
}

func (s *site) forward(address netip.Addr, ports ...string) floating.Forward {
	return floating.Forward{Key: "web", Address: address, Ports: (&api.Forward{Ports: ports}).Mappings(), Guests: []netip.Prefix{s.inside(7)}}
}

// try applies a spec, and returns the problem of the forward.
func (s *site) try(node *machine, spec floating.Spec) error {
	s.Helper()
	spec.Self = node.self
	spec.Nodes = []netip.Addr{s.a.self, s.b.self}
	spec.Cluster = s.lan(10)
	spec.Bridges = []string{"br0"}
	var problems map[string]error
	must(s.T, floating.Within(node.path, func() (err error) {
		problems, err = node.forwarder.Apply(s.Context(), spec)
		return err
	}))
	return problems["web"]
}

// place applies a forward on both nodes, for a VM on the first of them.
func (s *site) place(f floating.Forward, owner, other *machine) {
	s.Helper()
	spec := floating.Spec{Elsewhere: []netip.Addr{f.Address}}
	if !f.Address.IsValid() {
		spec = floating.Spec{Forwards: []floating.Forward{{Key: f.Key, Ports: f.Ports, From: f.From, Relay: owner.self}}}
	}
	must(s.T, s.try(other, spec))
	must(s.T, s.try(owner, floating.Spec{Forwards: []floating.Forward{f}}))
}

// dial returns nil without a connection.
func (m *machine) dial(protocol string, to netip.Addr, port uint16, timeout time.Duration) (conn net.Conn) {
	err := floating.Within(m.path, func() (err error) {
		conn, err = net.DialTimeout(protocol, netip.AddrPortFrom(to, port).String(), timeout)
		return err
	})
	if err == nil {
		m.closeLater(conn)
	}
	return conn
}

func ask(conn net.Conn, timeout time.Duration) string {
	if conn == nil {
		return ""
	}
	_ = conn.SetDeadline(time.Now().Add(timeout)) // any failure leaves the answer empty
	_, _ = conn.Write([]byte{0})
	answer := make([]byte, 100)
	n, _ := conn.Read(answer)
	return string(answer[:n])
}

func (m *machine) hears(conn net.Conn, server string, as netip.Addr) {
	m.Helper()
	if got := ask(conn, answerTimeout); got != server+" "+as.String() {
		m.Errorf("%s got %q, want %s to see %s", m.name, got, server, as)
	}
}

func (m *machine) reaches(to netip.Addr, port uint16, server string, as netip.Addr) net.Conn {
	m.Helper()
	conn := m.dial("tcp", to, port, answerTimeout)
	m.hears(conn, server, as)
	return conn
}

func (m *machine) misses(to netip.Addr, port uint16) {
	m.Helper()
	if conn := m.dial("tcp", to, port, silence); conn != nil {
		m.Errorf("%s reaches %q at port %d of %s", m.name, ask(conn, silence), port, to)
	}
}

func (m *machine) has(address netip.Addr) bool {
	return strings.Contains(m.sh("ip addr"), address.String()+"/")
}
