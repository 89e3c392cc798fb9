package floating

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
)

// staleFlows selects the tracked connections that the current rules would treat differently. The kernel applies NAT rules to the
// first packet only, so a UDP flow would never follow its VM, and an open connection would outlive its forward.
type staleFlows struct {
	host          *host
	before, after *Spec
	held          []netip.Addr // of after
}

func (s staleFlows) remove() error {
	for _, family := range []netlink.InetFamily{unix.AF_INET, unix.AF_INET6} {
		_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, s)
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return fmt.Errorf("remove outdated connections: %w", err)
		}
	}
	return nil
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (s staleFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	client := addressOf(flow.Forward.SrcIP)
	called := addressOf(flow.Forward.DstIP)
	answering := addressOf(flow.Reverse.SrcIP)
	if called != answering {
		if flow.Mark != forwardMark {
			return false
		}
		target, port := s.targetOf(&flow.Forward)
		return target != answering || port != int(flow.Reverse.SrcPort)
	}
	if source := addressOf(flow.Reverse.DstIP); source != client && s.before.maps(client, source) {
		return !s.after.maps(client, source)
	}
	if called.IsLoopback() || !s.host.has(called) && !slices.Contains(s.held, called) {
		return false
	}
	target, _ := s.targetOf(&flow.Forward)
	return target.IsValid()
}

// maps reports whether a guest sends from that floating address.
func (s *Spec) maps(guest, address netip.Addr) bool {
	return slices.ContainsFunc(s.Forwards, func(f Forward) bool {
		return f.Address == address && len(f.Ports) == 0 && slices.Contains(f.targets(), guest)
	})
}

// targetOf returns the destination that the rules give a new connection; zero if they do not translate it.
func (s staleFlows) targetOf(t *netlink.IPTuple) (target netip.Addr, port int) {
	called := addressOf(t.DstIP)
	floating := called
	if !slices.Contains(s.held, called) && (s.host.has(called) || slices.Contains(s.after.entrances(), called)) {
		floating = netip.Addr{}
	}
	protocols := map[uint8]string{unix.IPPROTO_TCP: api.ProtocolTCP, unix.IPPROTO_UDP: api.ProtocolUDP}
	wanted := api.PortMapping{Protocol: protocols[t.Protocol], First: int(t.DstPort), Last: int(t.DstPort)}
	for i := range s.after.Forwards {
		f := &s.after.Forwards[i]
		at := slices.IndexFunc(f.Ports, wanted.Overlaps)
		if f.Address != floating || len(f.Ports) > 0 && at < 0 || !s.after.admits(f, addressOf(t.SrcIP)) {
			continue
		}
		if at >= 0 {
			port = f.targetPort(f.Ports[at])
		}
		for _, target := range f.targets() {
			if target.Is4() == called.Is4() {
				return target, cmp.Or(port, wanted.First)
			}
		}
	}
	return netip.Addr{}, 0
}

func (s *Spec) admits(f *Forward, client netip.Addr) bool {
	relayed := !f.Address.IsValid() && slices.Contains(s.Nodes, client)
	return len(f.From) == 0 || relayed || slices.ContainsFunc(f.From, func(p netip.Prefix) bool { return p.Contains(client) })
}
