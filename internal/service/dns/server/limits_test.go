package server_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/server"
)

// askOver returns the code of the first response on a connection, or -1 if that is closed.
func askOver(conn net.Conn, m *dns.Msg) int {
	reply, _, err := new(dns.Client).ExchangeWithConn(m, &dns.Conn{Conn: conn})
	if err != nil {
		return -1
	}
	return reply.Rcode
}

func TestTheRateLimitAppliesToOneNetworkOverUDP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, server.Config{RateLimit: 1}, plain(t, domain))
		query := question(apex, dns.TypeSOA)
		expect := func(network string, wantAnswered, wantTruncated int) {
			t.Helper()
			truncated := map[bool]int{}
			for i := range 100 {
				if response := s.Datagram(pack(t, query), fmt.Sprint(network, i)); response != nil {
					truncated[unpack(t, response).Truncated]++
				}
			}
			if truncated[false] != wantAnswered || truncated[true] != wantTruncated {
				t.Errorf("%s: %v", network, truncated)
			}
		}
		expect("203.0.113.", 60, 20)
		expect("2001:db8::", 60, 20)
		expect("127.0.0.", 100, 0)
		if askOver(s.Connect(anyone), query) != dns.RcodeSuccess || s.Stats().Limited != 80 {
			t.Errorf("TCP is limited, or the count is wrong: %+v", s.Stats())
		}
		<-time.After(2 * time.Minute)
		expect("203.0.113.", 60, 20)
	})
}

func TestIdleConnectionsMakeRoomAndTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, server.Config{}, plain(t, domain))
		open := func(conn net.Conn) bool { return askOver(conn, question(apex, dns.TypeSOA)) == dns.RcodeSuccess }
		bystander := s.Connect(secondary)
		first := s.Connect(anyone)
		for range server.ConnectionsMax {
			s.Connect(anyone)
		}
		if open(first) || !open(bystander) {
			t.Error("a client must replace only its own connections")
		}
		var last net.Conn
		for i := range server.ConnectionsMax {
			last = s.Connect(fmt.Sprintf("2001:db8:%x::1", i))
		}
		if open(bystander) || !open(last) {
			t.Error("a full server must replace its oldest connection")
		}
		<-time.After(time.Minute)
		if open(last) {
			t.Error("an idle connection stayed open")
		}
	})
}

func TestStalledTransfersBlockOnlyTransfersOfTheirZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, server.Config{Workers: 1}, shop(t), plain(t, "other.test"))
		expect := func(name string, recordType uint16, want int) {
			t.Helper()
			if got := askOver(s.Connect(secondary), question(name, recordType)); got != want {
				t.Errorf("code %d, want %d", got, want)
			}
		}
		for range server.ZoneTransfersMax {
			expect(apex, dns.TypeAXFR, dns.RcodeSuccess)
		}
		expect(apex, dns.TypeAXFR, dns.RcodeServerFailure)
		expect(apex, dns.TypeSOA, dns.RcodeSuccess)
		expect("other.test.", dns.TypeAXFR, dns.RcodeSuccess)
		<-time.After(time.Minute)
		expect(apex, dns.TypeAXFR, dns.RcodeSuccess)
	})
}

func TestStalledUpdatesAreBoundedAndBlockNoQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		s := serve(t, server.Config{Workers: 1, Update: func(ctx context.Context, _ []byte, _ netip.AddrPort) []byte {
			calls.Add(1)
			<-ctx.Done()
			return nil
		}}, shop(t))
		message, mac := sign(t, new(dns.Msg).SetUpdate(apex), updateKey, dns.HmacSHA256, 0)
		responses := make(chan []byte, 2*server.ZonePendingMax)
		for range 2 {
			for range cap(responses) {
				go func() { responses <- s.Datagram(message, anyone) }()
			}
			synctest.Wait()
			if n := calls.Swap(0); n != server.ZonePendingMax || askOver(s.Connect(anyone), question(apex, dns.TypeSOA)) != dns.RcodeSuccess {
				t.Errorf("%d updates run, or a query failed", n)
			}
			for range cap(responses) {
				response := <-responses
				if reply := unpack(t, response); reply.Rcode != dns.RcodeServerFailure {
					t.Error(outline(reply))
				}
				check(t, dns.TsigVerify(response, secretOf(updateKey), mac, false))
			}
		}
	})
}

func TestAPanicLosesOnlyItsRequest(t *testing.T) {
	s := serve(t, server.Config{Workers: 1, Intercept: func(a server.Answer) server.Work {
		if a.Request.Type == dns.TypeTXT {
			panic("on a worker")
		}
		return func(context.Context) []byte { panic("off the workers") }
	}}, plain(t, domain))
	address, err := s.Listen(netip.MustParseAddrPort("127.0.0.1:0"))
	check(t, err)
	tcp := &dns.Conn{Conn: s.Connect(anyone)}
	check(t, tcp.WriteMsg(question(apex, dns.TypeTXT)))
	if _, err := tcp.ReadMsg(); err == nil {
		t.Error("the connection stayed open")
	}
	udp, err := dns.Dial("udp", address.String())
	check(t, err)
	check(t, udp.WriteMsg(question(apex, dns.TypeTXT)))
	check(t, udp.WriteMsg(question(apex, dns.TypeA)))
	reply, err := udp.ReadMsg()
	check(t, err)
	check(t, udp.Close())
	if reply.Rcode != dns.RcodeServerFailure || s.Stats().Panics != 3 {
		t.Errorf("%s, %+v", outline(reply), s.Stats())
	}
}
