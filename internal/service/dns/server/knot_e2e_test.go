//go:build e2e

package server_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/server"
	"github.com/debvisor/debvisor/internal/service/dns/zonetest"
)

const (
	comparedZones  = 60
	queriesPerZone = 500
)

const knotConfig = `server:
  rundir: %[1]s
  listen: 127.0.0.1@%[2]d
log:
  - target: stderr
    any: error
database:
  storage: %[1]s
template:
  - id: default
    storage: %[1]s
    journal-content: none
zone:
`

func program(t *testing.T, path string) string {
	if _, err := os.Stat(path); err != nil {
		t.Skipf("requires %s", path)
	}
	return path
}

// startKnot serves the files DOMAIN.zone of a directory.
func startKnot(t *testing.T, dir string, domains []string) string {
	placeholder := server.New(server.Config{})
	address, err := placeholder.Listen(netip.MustParseAddrPort("127.0.0.1:0"))
	check(t, err)
	placeholder.Close()
	config := fmt.Sprintf(knotConfig, dir, address.Port()) + "  - domain: " + strings.Join(domains, "\n  - domain: ") + "\n"
	check(t, os.WriteFile(filepath.Join(dir, "knot.conf"), []byte(config), 0o600))
	cmd := exec.CommandContext(t.Context(), program(t, "/usr/sbin/knotd"), "-c", filepath.Join(dir, "knot.conf"))
	cmd.Stderr = t.Output()
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	for deadline := time.Now().Add(30 * time.Second); len(domains) > 0; {
		reply, err := dns.Exchange(question(domains[0]+".", dns.TypeSOA), address.String())
		switch {
		case err == nil && reply.Rcode == dns.RcodeSuccess:
			domains = domains[1:]
		case time.Now().After(deadline):
			t.Fatalf("Knot does not serve %s: %v", domains[0], err)
		default:
			<-time.After(20 * time.Millisecond)
		}
	}
	return address.String()
}

// zoneFile has the original text of the records, so that Knot parses it itself, and the DNSSEC records of a transfer.
func zoneFile(content *api.DNSContent, transferred []byte) []byte {
	var text []byte
	for _, set := range content.Sets {
		for _, value := range set.Values {
			text = fmt.Appendf(text, "%s %d %s %s\n", set.Host, set.TTL, set.Type, value)
		}
	}
	for line := range strings.Lines(string(transferred)) {
		if recordType := strings.Fields(line)[3]; recordType == "RRSIG" || recordType == "NSEC" {
			text = append(text, line...)
		}
	}
	return text
}

func verifiedTransfer(t *testing.T, address netip.AddrPort, domain string) []byte {
	text, err := exec.Command(program(t, "/usr/bin/dig"), "@"+address.Addr().String(), "-p", fmt.Sprint(address.Port()),
		"+noall", "+answer", "+onesoa", "+noidnout", domain, "AXFR").Output()
	check(t, err)
	verify := exec.Command(program(t, "/usr/bin/ldns-verify-zone"))
	verify.Stdin = strings.NewReader(string(text))
	if out, err := verify.CombinedOutput(); err != nil {
		t.Errorf("ldns-verify-zone %s: %v\n%s", domain, err, out)
	}
	return text
}

func randomQuery(g *zonetest.Generator, domain string) *dns.Msg {
	types := strings.Fields("A A A AAAA MX MX SRV TXT NS CNAME DNAME DS SOA PTR CAA NAPTR HTTPS DNSKEY NSEC RRSIG ANY")
	name := api.DNSName(g.Host(), domain) + "."
	if g.IntN(4) == 0 {
		name = strings.ToUpper(name)
	}
	query := question(name, dns.StringToType[types[g.IntN(len(types))]])
	query.RecursionDesired = g.IntN(2) == 0
	query.CheckingDisabled = g.IntN(2) == 0
	query.AuthenticatedData = g.IntN(2) == 0
	if g.IntN(4) != 0 {
		query.SetEdns0(4096, g.IntN(3) != 0)
	}
	return query
}

// describe has the header and all sections of a response. The order of records matters only among the answers, without signatures.
func describe(m *dns.Msg) string {
	text := fmt.Sprintln(m.MsgHdr.String(), m.Question)
	var unordered []string
	for i, section := range [][]dns.RR{m.Answer, m.Ns, m.Extra} {
		for _, rr := range section {
			line := fmt.Sprintln(i, strings.TrimSpace(rr.String()))
			if name := m.Question[0].Name; name != strings.ToLower(name) { // compression spreads the case of the question
				line = strings.ToLower(line)
			}
			if i == 0 && rr.Header().Rrtype != dns.TypeRRSIG {
				text += line
			} else {
				unordered = append(unordered, line)
			}
		}
	}
	slices.Sort(unordered)
	return text + strings.Join(unordered, "")
}

// excuse removes the intended differences to Knot 3.2 from two responses, and names them.
func excuse(ours, knots *dns.Msg) (reasons []string) {
	asked := ours.Question[0].Qtype
	if asked == dns.TypeANY && len(knots.Answer) > 0 && knots.Answer[0].Header().Rrtype == dns.TypeRRSIG && len(ours.Answer) > 0 {
		reasons = append(reasons, "Knot answers ANY with only signatures")
		knots.Answer = ours.Answer
		knots.Extra = ours.Extra
		knots.Truncated = ours.Truncated
	}
	if slices.ContainsFunc(knots.Answer, isWildcardLoop) && slices.ContainsFunc(ours.Answer, func(rr dns.RR) bool {
		return rr.Header().Rrtype == dns.TypeCNAME
	}) {
		reasons = append(reasons, "Knot repeats a wildcard CNAME that points to itself")
		knots.Answer = ours.Answer
	}
	if (asked == dns.TypeHTTPS || asked == dns.TypeANY) && slices.ContainsFunc(knots.Extra, func(rr dns.RR) bool {
		return isProof(rr) || strings.HasPrefix(rr.Header().Name, "*.")
	}) {
		reasons = append(reasons, "Knot adds NSEC records or an unexpanded wildcard for an HTTPS target")
		knots.Extra = ours.Extra
	}
	shared := slices.DeleteFunc(slices.Clone(ours.Ns), func(rr dns.RR) bool {
		return isProof(rr) && !slices.ContainsFunc(knots.Ns, func(other dns.RR) bool { return dns.IsDuplicate(rr, other) })
	})
	if len(shared) < len(ours.Ns) && strings.Contains(ours.String(), "*.") {
		reasons = append(reasons, "Knot omits an NSEC record for a wildcard match (RFC 4035, section 3.1.3)")
		ours.Ns = shared
		knots.Truncated = ours.Truncated
	}
	return reasons
}

func isWildcardLoop(rr dns.RR) bool {
	alias, ok := rr.(*dns.CNAME)
	return ok && strings.HasPrefix(alias.Target, "*.") && strings.EqualFold(alias.Hdr.Name, alias.Target)
}

func isProof(rr dns.RR) bool {
	signature, ok := rr.(*dns.RRSIG)
	return rr.Header().Rrtype == dns.TypeNSEC || ok && signature.TypeCovered == dns.TypeNSEC
}

// resolver returns a function that queries a server over UDP, and over TCP after a truncated response.
func resolver(t *testing.T, address string) func(*dns.Msg) *dns.Msg {
	udp, err := dns.Dial("udp", address)
	check(t, err)
	t.Cleanup(func() { check(t, udp.Close()) })
	return func(query *dns.Msg) *dns.Msg {
		client := dns.Client{Timeout: 30 * time.Second}
		reply, _, err := client.ExchangeWithConn(query, udp)
		check(t, err)
		if reply.Truncated {
			client.Net = "tcp"
			reply, _, err = client.Exchange(query, address)
			check(t, err)
			reply.Truncated = true
		}
		return reply
	}
}

func TestAnswersEqualKnots(t *testing.T) {
	dir := t.TempDir()
	s := serve(t, server.Config{})
	address, err := s.Listen(netip.MustParseAddrPort("127.0.0.1:0"))
	check(t, err)
	var domains []string
	var queries []*dns.Msg
	for i := range comparedZones {
		g := zonetest.NewGenerator(uint64(i))
		content := zonetest.Content(fmt.Sprintf("zone%d.test", i), g.Lines(10+i)...)
		for k := range content.Sets {
			content.Sets[k].TTL = uint32(30 * g.IntN(5))
		}
		signing := zonetest.Sign(t, content, time.Now(), []string{"one", "two"}[:i%3]...)
		s.Set(server.Zone{Domain: content.Domain, Table: zonetest.Compile(t, content, signing, nil),
			AllowTransfer: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
		var transferred []byte
		if signing != nil {
			transferred = verifiedTransfer(t, address, content.Domain)
		}
		check(t, os.WriteFile(filepath.Join(dir, content.Domain+".zone"), zoneFile(content, transferred), 0o600))
		domains = append(domains, content.Domain)
		for range queriesPerZone {
			queries = append(queries, randomQuery(g, content.Domain))
		}
	}
	askKnot := resolver(t, startKnot(t, dir, domains))
	askUs := resolver(t, address.String())
	counts := map[string]int{}
	for _, query := range queries {
		knots := askKnot(query)
		ours := askUs(query)
		if describe(ours) == describe(knots) {
			counts["identical"]++
			continue
		}
		counts[strings.Join(excuse(ours, knots), "; ")]++
		if describe(ours) != describe(knots) {
			t.Errorf("debvisor:\n%sKnot:\n%s", describe(ours), describe(knots))
		}
	}
	t.Log(counts)
	if counts["identical"] < len(queries)*98/100 {
		t.Error("the intended differences hide too many responses")
	}
}
