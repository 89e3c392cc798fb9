//go:build lab

package cluster_test

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/internal/service/forward/lib/floating"
)

const hostPortsFile = `
network "inside" {
  driver     = "nat"
  subnets    = ["10.80.0.0/24", "fd80::/64"]
  host_ports = ["tcp/22", "tcp/7443"]
}
vm "web" {
  cpus   = 1
  memory = "128MiB"
  disk "root" { image = "tiny" }
  nic {
    network   = "inside"
    addresses = ["10.80.0.77", "fd80::77"]
  }
}
`

// greetIn answers each connection to a port of a network namespace with "hello".
func greetIn(t *testing.T, namespace string, port int) {
	t.Helper()
	var listener net.Listener
	if err := floating.Within(namespace, func() (err error) {
		listener, err = net.Listen("tcp", fmt.Sprintf(":%d", port))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, "hello\n")
			_ = conn.Close()
		}
	}()
}

// greetings waits until the guest is greeted at a port by this number of the addresses.
func (g *guests) greetings(port, want int, addresses ...string) {
	g.t.Helper()
	command := fmt.Sprintf("echo greeted-$(for a in %s; do sleep 3 | nc -w 3 $a %d & done 2>/dev/null | grep -c hello)-times",
		strings.Join(addresses, " "), port)
	g.asks(command, fmt.Sprintf("greeted-%d-times", want))
}

// The node's services are stand-ins, because the agent is outside the network namespace of its libvirt.
func TestRealNATGuestReachesOnlyTheOpenPortsOfItsHost(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	l := lab.StartLibvirt(t, 1)
	host := l.Nodes()[0]
	g := &guests{t: t, lab: l}
	g.endAddressServers()
	g.Cluster = harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--image", "tiny=" + guest.Disk, "--libvirt-socket", l.Sockets()[0]}})
	g.conn = g.Client(20 * time.Second)
	if _, err := host.InNetwork(t.Context(), "ip link add lan up type bridge; ip address add 10.9.0.1/24 dev lan; "+
		"ip address add 203.0.113.1/24 dev lan; ip address add fd99::1/64 dev lan nodad"); err != nil {
		t.Fatal(err)
	}
	for _, port := range []int{22, 5353, 7443} {
		greetIn(t, host.NetNS(), port)
	}
	g.Nodes[0].Kill()
	g.Nodes[0].Append(`dns_listen = ["10.9.0.1:5353", "[fd99::1]:5353"]` + "\n")
	g.Nodes[0].Start()
	g.Nodes[0].Ready(40 * time.Second)
	g.Must("apply", "-f", writeTemporary(t, hostPortsFile))
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	pid := g.qemu()
	g.asks(takesAddress+"; ip route add default via 10.80.0.1; ip addr add fd80::77/64 dev eth0", `got-10\.80\.0\.77-`)
	g.asks("sleep 1; ip -6 route", `default via fe80::`)

	all := []string{"10.80.0.1", "10.9.0.1", "203.0.113.1", "fd80::1", "fd99::1", `$(ip -6 route | awk '/^default/{print $3}')%eth0`}
	g.greetings(22, len(all), all...)
	g.Must("network", "set", "inside", "--host-ports", "7443/tcp")
	g.greetings(22, 0, all...)
	g.greetings(7443, len(all), all...)
	g.Must("network", "set", "inside", "--host-ports", "")
	g.greetings(7443, 0, all...)

	g.greetings(5353, 2, "10.9.0.1", "fd99::1")
	g.greetings(5353, 0, "10.80.0.1", "fd80::1")
	g.asks(takesAddress, `got-10\.80\.0\.77-`)
	g.asks("ping -c 1 -w 20 10.9.0.1", `1 packets received`)
	g.asks("ping6 -c 1 -w 20 fd99::1", `1 packets received`)
	for _, gateway := range []string{"10.80.0.1", "fd80::1"} {
		g.asks("nslookup -type=a localhost "+gateway, `127\.0\.0\.1|NXDOMAIN|REFUSED|SERVFAIL`)
	}
	g.asks("(nc -ll -p 7 -e echo hello &); sleep 1; netstat -ltn", `:7\s`)
	for _, address := range []string{"10.80.0.77", "fd80::77"} { // as vm ssh connects
		if out, err := host.InNetwork(t.Context(), "timeout 20 bash -c 'cat </dev/tcp/"+address+"/7'"); err != nil || out != "hello\n" {
			t.Errorf("the host got %q from %s: %v", out, address, err)
		}
	}
	g.same(t, pid)
}
