//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// TestRealGuestOnNAT: a real guest gets its addresses from its node, which are
// shown, and sends from no other; the server of addresses comes back when it is killed, and goes on when
// the agent is.
func TestRealGuestOnNAT(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	l := lab.StartLibvirt(t, 1)
	g := &guests{t: t, lab: l}
	g.endAddressServers()
	c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--log-level", "debug", "--image", "tiny=" + guest.Disk, "--libvirt-socket", l.Sockets()[0]}})
	g.Cluster, g.conn = c, c.Client(20*time.Second)
	file := filepath.Join(t.TempDir(), "inside.hcl")
	apply := func(link string) {
		if err := os.WriteFile(file, fmt.Appendf(nil, insideFile, link), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Must("apply", "-f", file)
	}
	apply(api.LinkDown)
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)

	g.asks("cat /sys/class/net/eth0/mtu /sys/class/net/eth1/mtu", `\b1400\s+1300\b`)
	g.asks("cat /sys/class/net/eth0/carrier /sys/class/net/eth1/carrier", `\b1\s+0\b`)
	// Intel's 82574L and Realtek's 8139: the guest has no driver for them.
	g.asks("cat /sys/bus/pci/devices/*/device | tr '\\n' ' '", `0x10d3 .*0x8139 |0x8139 .*0x10d3 `)
	g.asks(takesAddress, `got-10\.80\.0\.77-mtu-1400-by-10\.80\.0\.1\b`)
	g.asks("ping -c 1 -w 20 10.80.0.1", `1 packets received`)
	g.asks("ip addr add 10.80.0.99/24 dev eth0; ping -c 2 -w 4 -I 10.80.0.99 10.80.0.1; ip addr del 10.80.0.99/24 dev eth0", `[1-5] packets transmitted, 0 packets received`)
	g.asks("ping -c 1 -w 20 -I 10.80.0.77 10.80.0.1", `1 packets received`)
	g.asks("for i in $(seq 60); do ip -6 route | grep '^default via fe80' && break; sleep 1; done", `default via fe80::\S+ dev eth0`)
	g.asks("ip addr add fd80::77/64 dev eth0; ping6 -c 3 -w 20 fd80::1", `[1-3] packets received`)
	g.asks("echo 0 >/proc/sys/net/ipv6/conf/eth0/dad_transmits; ip addr add fd80::99/64 dev eth0; ping6 -c 2 -w 3 -I fd80::99 fd80::1; ip addr del fd80::99/64 dev eth0",
		`[1-5] packets transmitted, 0 packets received`)
	g.asks("was=$(cat /sys/class/net/eth0/address); ip link set eth0 address 52:54:00:00:99:99; ping -c 2 -w 3 10.80.0.1; ip link set eth0 address $was",
		`[1-5] packets transmitted, 0 packets received`)
	g.asks("ping -c 1 -w 20 10.80.0.1", `1 packets received`)
	shown := func() (bool, string) {
		r := c.Run("vm", "show", "web")
		return r.Status == 0 && strings.Contains(r.Stdout, "10.80.0.77"), r.String()
	}
	harness.Until(t, time.Minute, "the guest's address is shown", shown)

	apply("up")
	g.asks("for i in $(seq 60); do grep 1 /sys/class/net/eth1/carrier && break; sleep 1; done; cat /sys/class/net/eth0/carrier /sys/class/net/eth1/carrier", `\b1\s+1\b`)

	pid := g.addressServer(0)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	pid = g.addressServer(pid)
	g.asks(takesAddress, `got-10\.80\.0\.77-`)
	harness.Until(t, time.Minute, "the guest's address is shown", shown)

	n := g.Nodes[g.owner()]
	n.Kill()
	g.asksDirectly(pid)
	n.Start()
	n.Ready(40 * time.Second)
	harness.Until(t, time.Minute, "the guest's address is shown", shown)
	if now := g.addressServer(0); now != pid {
		t.Errorf("after the agent was killed process %d serves addresses, want %d as before", now, pid)
	}
	g.asks(takesAddress, `got-10\.80\.0\.77-`)
	c.Must("destroy", "-f", file, "--yes")
	harness.Until(t, time.Minute, "the server of addresses has ended", func() (bool, string) {
		all := g.addressServers()
		return len(all) == 0, fmt.Sprint(all)
	})
}
