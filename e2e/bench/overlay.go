package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/vishvananda/netns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/bridge"
)

// Scripts for the namespaces $P-host1, $P-host2, $P-guest1 and $P-guest2. An emulated guest would hide the cost of the path.
const (
	overlayHosts = `for n in host1 host2 guest1 guest2; do ip netns add $P-$n; done
ip -n $P-host1 link add eth0 type veth peer name eth0 netns $P-host2
for i in 1 2; do
  ip -n $P-host$i address add 192.0.2.$i/24 dev eth0
  ip -n $P-host$i link set eth0 up
done`
	overlayByHand = `for i in 1 2; do
  ip -n $P-host$i link add inside up type bridge
  ip -n $P-host$i link add vx up master inside type vxlan id 7 local 192.0.2.$i remote 192.0.2.$((3 - i)) dstport 4789
done`
	overlayGuests = `for i in 1 2; do
  ip -n $P-host$i link add tap up master inside type veth peer name eth0 netns $P-guest$i
  ip -n $P-guest$i link set eth0 address 52:54:00:00:00:0$i mtu 1450 up
  ip -n $P-guest$i address add 10.80.0.1$i/24 dev eth0
done`
	overlayRemoval = `for n in host1 host2 guest1 guest2; do ip netns delete $P-$n || true; done`
)

// overlaySite is the prefix of those namespaces.
type overlaySite string

// overlayThroughput compares a NAT network with all its rules to a VXLAN link without any.
func overlayThroughput(ctx context.Context, b *bench) (err error) {
	ours := overlaySite(fmt.Sprint("bench-overlay-", os.Getpid()))
	manual := ours + "-manual"
	defer func() {
		cleanup := context.WithoutCancel(ctx)
		err = errors.Join(err, ours.run(cleanup, overlayRemoval), manual.run(cleanup, overlayRemoval))
	}()
	if err := manual.run(ctx, overlayHosts+"\n"+overlayByHand+"\n"+overlayGuests); err != nil {
		return err
	}
	if err := ours.run(ctx, overlayHosts); err != nil {
		return err
	}
	for _, host := range []byte{1, 2} {
		if err := ours.connect(ctx, b.dir, host); err != nil {
			return err
		}
	}
	if err := ours.run(ctx, overlayGuests); err != nil {
		return err
	}
	const slices = 10 // of each turn, so that both sides see the same load on the machine
	var rates, ratios []float64
	for range b.turns * slices {
		rate, err := ours.stream(b.window / slices)
		if err != nil {
			return err
		}
		reference, err := manual.stream(b.window / slices)
		if err != nil {
			return err
		}
		rates = append(rates, rate)
		ratios = append(ratios, rate/reference)
	}
	b.add("TCP across the overlay", fmt.Sprintf("%.1f Gbit/s, %.2f of a VXLAN link built by hand", median(rates)/1e9, median(ratios)),
		"0.9", median(ratios) >= 0.9)
	return nil
}

func (s overlaySite) run(ctx context.Context, script string) error {
	if out, err := exec.CommandContext(ctx, "sh", "-ec", "P="+string(s)+"\n"+script).CombinedOutput(); err != nil {
		return fmt.Errorf("configure namespaces: %w: %s", err, out)
	}
	return nil
}

// connect does the work of a host's agent, except for starting dnsmasq.
func (s overlaySite) connect(ctx context.Context, dir string, host byte) error {
	name := fmt.Sprint(s, "-host", host)
	n, err := bridge.Open(bridge.Config{ClusterID: "bench", Dir: filepath.Join(dir, name), NetNS: "/run/netns/" + name})
	if err != nil {
		return err
	}
	defer n.Close()
	spec := plugins.NetworkSpec{Bridge: "inside", Private: true, NAT: true}
	if _, err := n.Ensure(ctx, spec, false); err != nil {
		return err
	}
	spec.Gateways = []netip.Prefix{netip.MustParsePrefix("10.80.0.1/24")}
	peers := []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, 3 - host})}
	o := &plugins.Overlay{Local: netip.AddrFrom4([4]byte{192, 0, 2, host}), Nodes: peers,
		Tunnels: []plugins.Tunnel{{Bridge: spec.Bridge, VNI: api.OverlayVNIMax, Peers: peers}}}
	port := plugins.Port{Device: "tap", Bridge: spec.Bridge, MAC: fmt.Sprint("52:54:00:00:00:0", host), AntiSpoof: true,
		Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 80, 0, 10 + host})}}
	if err := n.Protect(ctx, plugins.Protection{Overlay: o, Ports: []plugins.Port{port}, Networks: []plugins.NetworkSpec{spec}}); err != nil {
		return err
	}
	return n.Connect(ctx, o)
}

// stream returns the bits per second of one TCP connection between the guests.
func (s overlaySite) stream(window time.Duration) (float64, error) {
	listener, err := inNamespace(string(s)+"-guest2", func() (net.Listener, error) { return net.Listen("tcp", "10.80.0.12:0") })
	if err != nil {
		return 0, err
	}
	defer func() { _ = listener.Close() }()
	sender, err := inNamespace(string(s)+"-guest1", func() (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) })
	if err != nil {
		return 0, err
	}
	defer func() { _ = sender.Close() }()
	receiver, err := listener.Accept()
	if err != nil {
		return 0, err
	}
	defer func() { _ = receiver.Close() }()
	const blockBytes = 128 << 10
	go func() {
		for block := make([]byte, blockBytes); ; {
			if _, err := sender.Write(block); err != nil {
				return
			}
		}
	}()
	begun := time.Now()
	blocks := 0
	for block := make([]byte, blockBytes); time.Since(begun) < window; blocks++ {
		if _, err := io.ReadFull(receiver, block); err != nil {
			return 0, err
		}
	}
	return float64(blocks) * blockBytes * 8 / time.Since(begun).Seconds(), nil
}

// inNamespace opens a socket in a named network namespace, on a thread that then ends.
func inNamespace[T any](name string, open func() (T, error)) (socket T, err error) {
	ns, err := netns.GetFromName(name)
	if err != nil {
		return socket, err
	}
	defer func() { _ = ns.Close() }()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		err = netns.Set(ns)
		if err == nil {
			socket, err = open()
		}
	}()
	<-done
	return socket, err
}
