//go:build e2e

package floating_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/forward/lib/floating"
)

func TestAFloatingAddressOpensOnlyItsPortsAndMoves(t *testing.T) {
	onSites(t, func(s *site) {
		f := s.forward(s.lan(50), "tcp/79-81", "tcp/2222:22", "udp/53:80")
		s.place(f, s.a, s.b)
		open := s.client.reaches(f.Address, 80, "onA:80", s.lan(9))
		s.client.reaches(f.Address, 2222, "onA:22", s.lan(9))
		s.client.misses(f.Address, 22) // the host listens there
		s.client.reaches(s.a.self, 80, "nodea:80", s.lan(9))
		s.a.reaches(s.lan(9), 80, "client:80", s.a.self)
		s.onA.reaches(s.lan(9), 80, "client:80", s.a.self)
		flow := s.client.dial("udp", f.Address, 53, answerTimeout)
		s.client.hears(flow, "onA:80", s.lan(9))

		f.From = append(only(s.lan(9)), s.lanPrefix(0))
		s.place(f, s.a, s.b)
		s.client.hears(open, "onA:80", s.lan(9))
		f.From = only(s.lan(99))
		s.place(f, s.a, s.b)
		s.client.misses(f.Address, 80)
		if got := ask(open, silence); got != "" {
			s.Errorf("a client that is no longer allowed got %q", got)
		}

		f.From = nil
		s.place(f, s.b, s.a)
		s.client.hears(flow, "onB:80", s.lan(9)) // one datagram, so only the announcement can have redirected it
	})
}

func TestGuestsAndHostsReachAForward(t *testing.T) {
	onSites(t, func(s *site) {
		f := s.forward(s.lan(50), "tcp/80")
		s.place(f, s.a, s.b)
		s.next.reaches(f.Address, 80, "onA:80", s.inside(1).Addr())
		s.onB.reaches(f.Address, 80, "onA:80", s.b.self)
		s.a.reaches(f.Address, 80, "onA:80", f.Address)
		s.a.sh("for f in /proc/sys/net/bridge/bridge-nf-call-ip*; do [ ! -e $f ] || echo 0 >$f; done") // as without br_netfilter
		s.next.reaches(f.Address, 80, "onA:80", s.inside(1).Addr())
		s.onA.reaches(f.Address, 80, "onA:80", s.inside(1).Addr())
		s.client.sh("ip route add %s via %s", s.inside(0), s.a.self)
		s.client.misses(s.inside(7).Addr(), 80)
	})
}

func TestAWholeAddressIsMappedInBothDirections(t *testing.T) {
	onSites(t, func(s *site) {
		s.place(s.forward(s.lan(50)), s.a, s.b)
		s.client.reaches(s.lan(50), 22, "onA:22", s.lan(9))
		s.next.reaches(s.lan(9), 80, "client:80", s.a.self)
		flow := s.onA.dial("udp", s.lan(9), 80, answerTimeout)
		s.onA.hears(flow, "client:80", s.lan(50))
		must(s.T, s.try(s.a, floating.Spec{}))
		s.onA.hears(flow, "client:80", s.a.self)
	})
}

func TestEveryNodeRelaysANodePort(t *testing.T) {
	onSites(t, func(s *site) {
		s.b.routes(0)
		f := s.forward(netip.Addr{}, "tcp/20022:22", "udp/20080:80")
		flow := s.client.dial("udp", s.b.self, 20080, answerTimeout)
		ask(flow, answerTimeout) // the node refuses it, and now tracks it without a translation
		s.place(f, s.a, s.b)
		s.client.hears(flow, "onA:80", s.b.self)
		s.client.reaches(s.a.self, 20022, "onA:22", s.lan(9))
		s.client.reaches(s.b.self, 20022, "onA:22", s.b.self)
		s.b.reaches(s.b.self, 20022, "onA:22", s.b.self)
		s.onB.reaches(s.a.self, 20022, "onA:22", s.b.self)
		shared := floating.Address{Addr: s.lan(10)}
		must(s.T, floating.Within(s.b.path, func() error { return shared.Hold(time.Hour) }))
		s.client.reaches(shared.Addr, 20022, "onA:22", s.b.self)
		s.next.reaches(shared.Addr, 20022, "onA:22", s.inside(1).Addr())

		f.From = only(s.lan(9))
		s.place(f, s.b, s.a)
		s.client.hears(flow, "onB:80", s.lan(9))
		s.client.reaches(s.a.self, 20022, "onB:22", s.a.self)
		s.next.misses(s.b.self, 20022) // although it leaves with the address of a relay
		f.From = only(s.lan(99))
		s.place(f, s.b, s.a)
		s.client.misses(s.a.self, 20022)
		s.client.misses(s.b.self, 20022)
	})
}

func TestTheHostKeepsItsAddressesAndPorts(t *testing.T) {
	onSites(t, func(s *site) {
		s.a.sh("ip route add default via %s", s.lan(9))
		for _, f := range []floating.Forward{s.forward(s.a.self), s.forward(s.lan(9)), s.forward(s.lan(0)),
			s.forward(netip.Addr{}, "tcp/70-90"), s.forward(netip.Addr{}, "udp/80")} {
			if err := s.try(s.a, floating.Spec{Forwards: []floating.Forward{f}}); api.CodeOf(err) != api.CodeConflict {
				s.Errorf("%+v: got %v, want a conflict", f, err)
			}
			s.client.reaches(s.a.self, 80, "nodea:80", s.lan(9))
		}
		for _, address := range []netip.Addr{netip.MustParseAddr("198.51.100.1"), s.inside(50).Addr()} {
			if s.try(s.a, floating.Spec{Forwards: []floating.Forward{s.forward(address)}}) == nil {
				s.Errorf("%s is outside the LAN, and was accepted", address)
			}
		}
	})
}

func TestOnlyLeasedAddressesExpire(t *testing.T) {
	onSites(t, func(s *site) {
		spec := floating.Spec{LeaseLeft: time.Second, Forwards: []floating.Forward{s.forward(s.lan(50)), s.forward(s.lan(51), "tcp/80")}}
		must(s.T, s.try(s.a, spec))
		spec.Forwards[0].Leased = true
		must(s.T, s.try(s.a, spec))
		s.a.sh("timeout 60 sh -c 'while ip addr | grep -q %s/; do sleep 0.1; done'", s.lan(50))
		open := s.client.reaches(s.lan(51), 80, "onA:80", s.lan(9))

		restart := func() { s.a.forwarder = &floating.Forwarder{Table: s.a.forwarder.Table, File: s.a.forwarder.File} }
		restart()
		spec.LeaseLeft = 0
		if s.try(s.a, spec) == nil || s.a.has(s.lan(50)) {
			s.Error("the address returned without a lease")
		}
		s.client.hears(open, "onA:80", s.lan(9))
		restart()
		must(s.T, s.try(s.a, floating.Spec{}))
		if s.a.has(s.lan(51)) || strings.Contains(s.a.sh("nft list tables"), "forwards") {
			s.Error("the next process left the address or the table")
		}
	})
}

func TestRemovedRulesAndAddressesReturn(t *testing.T) {
	onSites(t, func(s *site) {
		f := s.forward(s.lan(50), "tcp/80")
		s.place(f, s.a, s.b)
		s.a.sh("nft delete table inet forwards; ip addr del %s dev eth0", only(f.Address)[0])
		for tries := 0; tries < 100 && !strings.Contains(s.a.sh("sleep 0.5; nft list tables"), "forwards"); tries++ {
			s.place(f, s.a, s.b)
		}
		s.client.reaches(f.Address, 80, "onA:80", s.lan(9))
	})
}

func TestAnAddressThatAnotherMachineHasIsReported(t *testing.T) {
	onSites(t, func(s *site) {
		for n, want := range map[int]api.Code{9: api.CodeConflict, 50: ""} { // the client's, and a free one
			err := floating.Within(s.a.path, func() error { return floating.CheckUnanswered(s.lan(n)) })
			if api.CodeOf(err) != want {
				s.Errorf("%s: got %v, want %q", s.lan(n), err, want)
			}
		}
		spec := floating.Spec{Forwards: []floating.Forward{s.forward(s.lan(50), "tcp/80")}}
		must(s.T, s.try(s.a, spec))
		if err := s.try(s.b, spec); api.CodeOf(err) != api.CodeConflict || !s.b.has(s.lan(50)) {
			s.Errorf("beside a former holder: got %v, want a conflict and the address", err)
		}
		must(s.T, s.try(s.a, floating.Spec{}))
		must(s.T, s.try(s.b, spec))
	})
}
