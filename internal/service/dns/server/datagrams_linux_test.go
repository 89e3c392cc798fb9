package server_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/server"
)

func TestEachDatagramOfABurstIsAnsweredToItsClient(t *testing.T) {
	for _, loopback := range []string{"127.0.0.1/32", "::1/128"} {
		t.Run(loopback, func(t *testing.T) {
			z := plain(t, domain, "www A 192.0.2.1")
			z.AllowQuery = []netip.Prefix{netip.MustParsePrefix(loopback)}
			bound, err := serve(t, server.Config{}, z).Listen(netip.AddrPortFrom(z.AllowQuery[0].Addr(), 0))
			if err != nil && z.AllowQuery[0].Addr().Is6() {
				t.Skip("requires IPv6 on loopback:", err)
			}
			check(t, err)
			sent := map[*dns.Conn]*dns.Msg{}
			for range 50 {
				conn, err := dns.Dial("udp", bound.String())
				check(t, err)
				t.Cleanup(func() { _ = conn.Close() })
				sent[conn] = question("www."+apex, dns.TypeA)
			}
			for conn, query := range sent {
				_, err := conn.Write(nil) // gets no response, so requests and responses are out of step
				check(t, err)
				check(t, conn.WriteMsg(query))
			}
			for conn, query := range sent {
				check(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
				reply, err := conn.ReadMsg()
				check(t, err)
				if reply.Id != query.Id || outline(reply) != "NOERROR aa; www.A" {
					t.Fatal(reply)
				}
			}
		})
	}
}
