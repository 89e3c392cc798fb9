package server_test

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/server"
	"github.com/debvisor/debvisor/internal/service/dns/zonetest"
)

const (
	domain    = "shop.test"
	apex      = domain + "."
	anyone    = "203.0.113.9"
	secondary = "198.51.100.53"
)

var check = zonetest.Check

func serve(t testing.TB, config server.Config, zones ...server.Zone) *server.Server {
	s := server.New(config)
	t.Cleanup(s.Close)
	for _, z := range zones {
		s.Set(z)
	}
	return s
}

func plain(t testing.TB, domain string, lines ...string) server.Zone {
	return server.Zone{Domain: domain, Table: zonetest.Compile(t, zonetest.Content(domain, lines...), nil, nil),
		AllowTransfer: []netip.Prefix{netip.MustParsePrefix(secondary + "/32")}}
}

func shop(t testing.TB) server.Zone {
	content := zonetest.Content(domain, "ns A 192.0.2.53", "@ MX 1 www", "www A 192.0.2.1", "www AAAA 2001:db8::1", "alias CNAME www",
		"dangling CNAME zz", "loop CNAME loop", "away CNAME www.other.test.", "*.dev A 192.0.2.2", "m.dev TXT \"x\"", "old DNAME @",
		"sub NS ns.sub", "ns.sub A 192.0.2.3", "safe NS ns.other.test.", "safe DS 1 13 2 "+strings.Repeat("ab", 32),
		"long DNAME "+strings.Repeat("a.", 125), "big TXT"+strings.Repeat(` "`+strings.Repeat("x", 250)+`"`, 4),
		"huge TXT"+strings.Repeat(` "`+strings.Repeat("x", 250)+`"`, 100))
	z := plain(t, domain)
	z.Table = zonetest.Compile(t, content, zonetest.Sign(t, content, time.Now(), "one"), nil)
	z.Keys = shopKeys
	return z
}

func question(name string, recordType uint16) *dns.Msg {
	return new(dns.Msg).SetQuestion(name, recordType)
}

func pack(t testing.TB, m *dns.Msg) []byte {
	t.Helper()
	message, err := m.Pack()
	check(t, err)
	return message
}

func unpack(t testing.TB, message []byte) *dns.Msg {
	t.Helper()
	m := new(dns.Msg)
	check(t, m.Unpack(message))
	return m
}

func ask(t testing.TB, s *server.Server, client string, m *dns.Msg) *dns.Msg {
	t.Helper()
	return unpack(t, s.Datagram(pack(t, m), client))
}

// outline has the code, the AA flag and the hosts and types in each section. A + is a signature.
func outline(m *dns.Msg) string {
	text := dns.RcodeToString[m.Rcode]
	if m.Authoritative {
		text += " aa"
	}
	for _, section := range [][]dns.RR{m.Answer, m.Ns, m.Extra} {
		text += ";"
		for _, rr := range section {
			if h := rr.Header(); h.Rrtype == dns.TypeRRSIG {
				text += "+"
			} else if h.Rrtype != dns.TypeOPT {
				text += " " + strings.TrimSuffix(h.Name, apex) + dns.TypeToString[h.Rrtype]
			}
		}
	}
	return strings.TrimRight(text, ";")
}

func TestAnswersHaveTheirRecordsAndProofs(t *testing.T) {
	s := serve(t, server.Config{}, shop(t), plain(t, "other.test", "www A 192.0.2.9"), plain(t, "safe.shop.test"))
	for query, want := range map[string]string{
		"wWw.A":       "NOERROR aa; wWw.A+",
		"www.ANY":     "NOERROR aa; www.A+",
		"www.TXT":     "NOERROR aa;; SOA+ www.NSEC+",
		"MX":          "NOERROR aa; MX+;; www.A+ www.AAAA+",
		"zz.A":        "NXDOMAIN aa;; SOA+ www.NSEC+ NSEC+",
		"dev.A":       "NOERROR aa;; SOA+ dangling.NSEC+",
		"x.y.dev.A":   "NOERROR aa; x.y.dev.A+; m.dev.NSEC+",
		"x.dev.TXT":   "NOERROR aa;; SOA+ m.dev.NSEC+ *.dev.NSEC+",
		"x.m.dev.A":   "NXDOMAIN aa;; SOA+ m.dev.NSEC+",
		"alias.A":     "NOERROR aa; alias.CNAME+ www.A+",
		"alias.CNAME": "NOERROR aa; alias.CNAME+",
		"dangling.A":  "NXDOMAIN aa; dangling.CNAME+; SOA+ www.NSEC+ NSEC+",
		"loop.A":      "NOERROR aa; loop.CNAME+",
		"away.A":      "NOERROR aa; away.CNAME+",
		"www.old.A":   "NOERROR aa; old.DNAME+ www.old.CNAME www.A+",
		"abcd.long.A": "YXDOMAIN aa; long.DNAME+",
		"ns.sub.A":    "NOERROR;; sub.NS sub.NSEC+; ns.sub.A",
		"sub.DS":      "NOERROR aa;; SOA+ sub.NSEC+",
		"safe.DS":     "NOERROR aa; safe.DS+",
		"safe.NS":     "NOERROR aa; safe.NS",
		"DS":          "NOERROR aa;; SOA+ NSEC+",
	} {
		at := strings.LastIndex(query, ".") + 1
		reply := ask(t, s, anyone, question(query[:at]+apex, dns.StringToType[query[at:]]).SetEdns0(4096, true))
		if got := outline(reply); got != want || reply.RecursionAvailable {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	if got := outline(ask(t, s, anyone, question("zz."+apex, dns.TypeA))); got != "NXDOMAIN aa;; SOA" {
		t.Errorf("without the DO flag: %s", got)
	}
}

func TestLargeAnswersAreTruncated(t *testing.T) {
	s := serve(t, server.Config{}, shop(t))
	for query, want := range map[*dns.Msg]bool{
		question("big."+apex, dns.TypeTXT):                         true,
		question("big."+apex, dns.TypeTXT).SetEdns0(1232, false):   false,
		question("huge."+apex, dns.TypeTXT).SetEdns0(65000, false): true,
		question("www."+apex, dns.TypeA).SetEdns0(1, false):        false,
	} {
		if reply := ask(t, s, anyone, query); reply.Truncated != want || (len(reply.Answer) == 0) != want {
			t.Errorf("truncated %v with %d records: %v", reply.Truncated, len(reply.Answer), query)
		}
	}
}

func TestUnsupportedRequestsGetTheirCode(t *testing.T) {
	s := serve(t, server.Config{}, shop(t))
	for i, c := range []struct {
		want   int
		change func(*dns.Msg)
	}{
		{dns.RcodeRefused, func(m *dns.Msg) { m.Question[0].Name = "xshop.test." }},
		{dns.RcodeRefused, func(m *dns.Msg) { m.SetQuestion(".", dns.TypeDS) }},
		{dns.RcodeRefused, func(m *dns.Msg) { m.Question[0].Qclass = dns.ClassCHAOS }},
		{dns.RcodeNotImplemented, func(m *dns.Msg) { m.Opcode = dns.OpcodeStatus }},
		{dns.RcodeNotImplemented, func(m *dns.Msg) { m.SetAxfr(apex) }},
		{dns.RcodeNotAuth, func(m *dns.Msg) { m.SetNotify(apex) }},
		{dns.RcodeFormatError, func(m *dns.Msg) { m.Question = nil }},
		{dns.RcodeFormatError, func(m *dns.Msg) { m.SetEdns0(512, false).SetEdns0(512, false) }},
		{dns.RcodeBadVers, func(m *dns.Msg) { m.SetEdns0(512, false).IsEdns0().SetVersion(1) }},
	} {
		query := question(apex, dns.TypeSOA)
		c.change(query)
		if reply := ask(t, s, anyone, query); reply.Rcode != c.want || len(reply.Answer) > 0 {
			t.Errorf("case %d: %s", i, outline(reply))
		}
	}
	if s.Datagram(pack(t, new(dns.Msg).SetReply(question(apex, dns.TypeSOA))), anyone) != nil {
		t.Error("a response was answered")
	}
}

func TestAStaleZoneFailsAndKeepsItsCounts(t *testing.T) {
	now := time.Now()
	z := shop(t)
	s := serve(t, server.Config{Now: func() time.Time { return now }})
	expect := func(z server.Zone, want int) {
		t.Helper()
		s.Set(z)
		if reply := ask(t, s, anyone, question(apex, dns.TypeSOA)); reply.Rcode != want {
			t.Error(outline(reply))
		}
	}
	expect(z, dns.RcodeSuccess)
	expect(server.Zone{Domain: domain}, dns.RcodeServerFailure)
	expect(server.Zone{Domain: domain, Table: z.Table, Deadline: now.Add(-time.Second)}, dns.RcodeServerFailure)
	now = z.Table.SignaturesExpire().Add(time.Second)
	expect(z, dns.RcodeServerFailure)
	if got := fmt.Sprint(s.Counts()); got != "[{shop.test NOERROR udp 1} {shop.test SERVFAIL udp 3}]" {
		t.Error(got)
	}
	s.Remove(domain)
	expect(plain(t, "other.test"), dns.RcodeRefused)
}

func TestSecondariesMayQueryOnlyTheSOAOfAPrivateZone(t *testing.T) {
	z := shop(t)
	z.AllowQuery = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	z.Secondaries = []netip.Addr{netip.MustParseAddr("2001:db8::53")}
	s := serve(t, server.Config{}, z)
	for client, allowed := range map[string][]uint16{
		"::ffff:10.1.1.1": {dns.TypeSOA, dns.TypeMX}, secondary: {dns.TypeSOA}, "2001:db8::53": {dns.TypeSOA}, anyone: nil,
	} {
		for _, recordType := range []uint16{dns.TypeSOA, dns.TypeMX} {
			reply := ask(t, s, client, question(apex, recordType))
			if (outline(reply) == "REFUSED") == slices.Contains(allowed, recordType) {
				t.Errorf("%s, type %d: %s", client, recordType, outline(reply))
			}
		}
	}
}

func TestAWildcardSocketRespondsFromTheQueriedAddress(t *testing.T) {
	s := serve(t, server.Config{}, shop(t))
	for listen, targets := range map[string][]string{"0.0.0.0:0": {"127.0.0.1", "127.0.0.2"}, "[::]:0": {"::1"}} {
		t.Run(listen, func(t *testing.T) {
			probe, err := net.ListenPacket("udp", net.JoinHostPort(targets[0], "0"))
			if err != nil {
				t.Logf("this host lacks the address: %v", err)
				return
			}
			check(t, probe.Close())
			bound, err := s.Listen(netip.MustParseAddrPort(listen))
			check(t, err)
			for _, target := range targets {
				for _, transport := range []string{"udp", "tcp"} {
					client := dns.Client{Net: transport, Timeout: time.Minute}
					_, _, err := client.Exchange(question(apex, dns.TypeSOA), net.JoinHostPort(target, fmt.Sprint(bound.Port())))
					check(t, err)
				}
			}
			if _, err := s.Listen(bound); err == nil {
				t.Error("the address was bound twice")
			}
		})
	}
}

func FuzzRequest(f *testing.F) {
	s := serve(f, server.Config{Update: acceptUpdates}, shop(f))
	for _, m := range []*dns.Msg{question("www.old."+apex, dns.TypeA), question("x.dev."+apex, dns.TypeMX).SetEdns0(1232, true),
		new(dns.Msg).SetIxfr(apex, 1, ".", "."), new(dns.Msg).SetUpdate(apex)} {
		f.Add(pack(f, m))
		message, _ := sign(f, m, transferKey, dns.HmacSHA256, 0)
		for n := len(message); n > 0; n -= 5 {
			f.Add(message[:n])
		}
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		server.Authenticate(message, shopKeys, time.Now())
		response := s.Datagram(message, secondary)
		if response == nil {
			return
		}
		if !unpack(t, response).Response || len(response) > server.UDPBytesMax || !bytes.Equal(response[:2], message[:2]) {
			t.Errorf("response %x", response)
		}
	})
}
