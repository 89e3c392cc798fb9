//go:build e2e && linux

package guest_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/forward/lib/floating"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/bridge"
)

// namespace is a network namespace without a route to the outside.
type namespace struct {
	*testing.T
	pid int
}

func newNamespace(t *testing.T) namespace {
	holder := exec.Command("cat")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	stdin, err := holder.StdinPipe()
	check(t, err)
	if err := holder.Start(); err != nil {
		t.Skipf("requires network namespaces: %v", err)
	}
	t.Cleanup(func() {
		check(t, stdin.Close())
		check(t, holder.Wait())
	})
	ns := namespace{t, holder.Process.Pid}
	ns.ip("link set lo up")
	return ns
}

func (ns namespace) path() string { return fmt.Sprintf("/proc/%d/ns/net", ns.pid) }

func (ns namespace) within(run func() error) error { return floating.Within(ns.path(), run) }

func (ns namespace) ip(args string) {
	ns.Helper()
	check(ns, ns.within(exec.Command("ip", strings.Fields(args)...).Run))
}

func openBridges(t *testing.T, host namespace) plugins.Network {
	if _, err := os.Stat("/usr/sbin/dnsmasq"); err != nil {
		t.Skip("requires dnsmasq")
	}
	dir, err := os.MkdirTemp("", "debvisor-dns-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	check(t, os.Chmod(dir, 0o755))
	bridges, err := bridge.Open(bridge.Config{ClusterID: uuid.NewString(), Node: "node1", Dir: dir, NetNS: host.path(),
		Logger: hclog.NewNullLogger()})
	check(t, err)
	t.Cleanup(bridges.Close)
	return bridges
}

func TestGuestsResolveTheirZonesThroughDnsmasq(t *testing.T) {
	host := newNamespace(t)
	vm := newNamespace(t)
	bridges := openBridges(t, host)
	n := newNode(t, host.within)
	n.commit(fsm.DNSZones.Put(&api.DNSZone{Meta: meta("shop"), Domain: "shop.test", Networks: []string{"closed"}}))
	n.record("shop", "www", "A", "10.81.0.9")
	n.record("shop", "db", "CNAME", "main.data.test.")
	ensure := func() {
		spec := plugins.NetworkSpec{Bridge: "inside", Private: true, Gateways: []netip.Prefix{netip.MustParsePrefix("10.81.0.1/24")},
			DNS: n.forwarding("closed")}
		_, err := bridges.Ensure(t.Context(), spec, true)
		check(t, err)
		check(t, bridges.Settle(t.Context(), plugins.VerdictKeep))
		check(t, bridges.Protect(t.Context(), plugins.Protection{Networks: []plugins.NetworkSpec{spec}}))
	}
	defer func() { check(t, bridges.Remove(t.Context(), "inside")) }()
	ensure()
	host.ip(fmt.Sprint("link add port up master inside type veth peer name eth0 netns ", vm.pid))
	defer host.ip("link delete port")
	vm.ip("address add 10.81.0.9/24 dev eth0")
	vm.ip("link set eth0 up")

	gateway := netip.MustParseAddrPort("10.81.0.1:53")
	n.await(vm.within, gateway, address("www.shop.test"), "NOERROR 10.81.0.9")
	n.await(vm.within, gateway, address("missing.shop.test"), "NXDOMAIN")
	n.await(vm.within, gateway, address("outside.test"), "REFUSED")
	n.await(vm.within, gateway, address("db.shop.test"), "SERVFAIL")

	n.commit(fsm.DNSZones.Put(&api.DNSZone{Meta: meta("data"), Domain: "data.test", AllowQuery: []string{"10.81.0.0/24"}}))
	n.commit(fsm.DNSZones.Put(&api.DNSZone{Meta: meta("reverse"), Domain: "0.81.10.in-addr.arpa"}))
	n.record("data", "main", "A", "10.81.0.10")
	n.record("reverse", "9", "PTR", "www.shop.test.")
	pointer := new(dns.Msg).SetQuestion("9.0.81.10.in-addr.arpa.", dns.TypePTR)
	n.await(host.within, n.forwarding("closed").Server, pointer, "NOERROR www.shop.test.")
	ensure()
	n.await(vm.within, gateway, address("db.shop.test"), "NOERROR main.data.test. 10.81.0.10")
	n.await(vm.within, gateway, pointer, "NOERROR www.shop.test.")
}
