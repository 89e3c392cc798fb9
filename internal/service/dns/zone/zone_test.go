package zone_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/wire"
	"github.com/debvisor/debvisor/internal/service/dns/zone"
	"github.com/debvisor/debvisor/internal/service/dns/zonetest"
)

const domain = "shop.test"

var signedAt = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func signed(t testing.TB, lines ...string) *zone.Table {
	content := zonetest.Content(domain, lines...)
	return zonetest.Compile(t, content, zonetest.Sign(t, content, signedAt, "one", "two"), nil)
}

func TestEachKeySignsEveryAuthoritativeSet(t *testing.T) {
	table := signed(t, "www MX 2 B", "www MX 1 a", "www MX 1 A.shop.test.", "*.dev A 192.0.2.1", "sub NS ns.sub", "ns.sub A 192.0.2.2")
	keys := map[uint16]*dns.DNSKEY{}
	for _, rr := range table.Lookup("@") {
		if key, ok := rr.(*dns.DNSKEY); ok {
			keys[key.KeyTag()] = key
		}
	}
	for host, want := range map[string]int{"@": 8, "www": 4, "*.dev": 4, "dev": 0, "sub": 2, "ns.sub": 0} {
		count := 0
		for _, rr := range table.Lookup(host) {
			signature, ok := rr.(*dns.RRSIG)
			if !ok {
				continue
			}
			count++
			set := slices.DeleteFunc(table.Lookup(host), func(rr dns.RR) bool { return rr.Header().Rrtype != signature.TypeCovered })
			zonetest.Check(t, signature.Verify(keys[signature.KeyTag], set))
			if int64(signature.Inception) != signedAt.Add(-time.Hour).Unix() || int64(signature.Expiration) != table.SignaturesExpire().Unix() {
				t.Errorf("wrong validity: %v", signature)
			}
		}
		if count != want {
			t.Errorf("%s has %d signatures, want %d", host, count, want)
		}
	}
}

func TestThePreviousTableAndTheOrderOfSetsDoNotChangeTheResult(t *testing.T) {
	g := zonetest.NewGenerator(1)
	lines := append(g.Lines(15), "cut NS outside.invalid.", "below.cut A 192.0.2.1")
	var previous *zone.Table
	for step := range 40 {
		content := zonetest.Content(domain, slices.DeleteFunc(slices.Clone(lines), func(string) bool { return g.IntN(5) == 0 })...)
		content.Sets[g.IntN(len(content.Sets))].TTL = 30
		seeds := [][]string{{"one"}, {"one", "two"}, {"two"}, nil}[step/5%4]
		signing := zonetest.Sign(t, content, signedAt.AddDate(0, 0, step/7), seeds...)
		fresh := zonetest.Compile(t, content, signing, nil)
		slices.SortStableFunc(content.Sets, func(a, b api.DNSSet) int { return strings.Compare(a.Host, b.Host) })
		previous = zonetest.Compile(t, content, signing, previous)
		if !bytes.Equal(previous.Encode(), fresh.Encode()) {
			t.Fatalf("step %d differs from a fresh table", step)
		}
		decoded, err := zone.Decode(fresh.Encode())
		zonetest.Check(t, err)
		if fmt.Sprint(slices.Collect(decoded.All())) != fmt.Sprint(slices.Collect(fresh.All())) {
			t.Fatalf("step %d differs after decoding", step)
		}
		if step%3 == 0 {
			previous = decoded
		}
	}
}

func TestASignedZoneNeedsExactlyItsKeys(t *testing.T) {
	content := zonetest.Content(domain)
	zonetest.Sign(t, content, signedAt, "one")
	for _, seeds := range [][]string{nil, {"two"}, {"one", "two"}} {
		if _, err := zone.Compile(content, zonetest.Sign(t, &api.DNSContent{}, signedAt, seeds...), nil); err == nil {
			t.Errorf("compiled with the keys %v", seeds)
		}
	}
}

func TestInvalidSetsAreSkippedButTheSOAIsRequired(t *testing.T) {
	content := zonetest.Content(domain, "bad A nonsense", "a..b A 192.0.2.1", `empty CNAME \# 0`, "good A 192.0.2.1")
	table, err := zone.Compile(content, nil, nil)
	zonetest.Check(t, err)
	if len(table.Problems()) != 3 || len(table.Lookup("good")) != 1 || table.Serial() != zonetest.Serial || table.Expire() != 24*time.Hour {
		t.Errorf("problems %q, records %v", table.Problems(), slices.Collect(table.All()))
	}
	content.Sets = content.Sets[1:]
	if _, err := zone.Compile(content, nil, table); err == nil {
		t.Error("compiled without an SOA record")
	}
}

func TestADamagedCopyIsRefused(t *testing.T) {
	data := signed(t).Encode()
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, data[:i]} {
			if _, err := zone.Decode(damaged); err == nil {
				t.Fatalf("damage at byte %d was accepted", i)
			}
		}
	}
}

// asker returns a function that answers one query with DNSSEC records.
func asker(table *zone.Table, name string, recordType uint16) func() {
	query, err := new(dns.Msg).SetQuestion(name, recordType).SetEdns0(1232, true).Pack()
	var request wire.Request
	var out wire.Writer
	var responder zone.Responder
	return func() {
		if err == nil && request.Parse(query) {
			out.Start(&request, 1232)
			responder.Answer(table, &request, &out)
		}
	}
}

func TestAnswersAllocateNothing(t *testing.T) {
	table := signed(t, "* CNAME mail", "mail MX 1 ns", "ns A 192.0.2.1")
	if n := testing.AllocsPerRun(10, asker(table, "x.shop.test.", dns.TypeMX)); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzDecode(f *testing.F) {
	for _, table := range []*zone.Table{signed(f, "* CNAME a"),
		zonetest.Compile(f, zonetest.Content(domain, zonetest.NewGenerator(1).Lines(10)...), nil, nil)} {
		data := table.Encode()
		f.Add(data[:len(data)-sha256.Size])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		checksum := sha256.Sum256(body)
		data := slices.Concat(body, checksum[:])
		table, err := zone.Decode(data)
		if err != nil {
			return
		}
		if !bytes.Equal(table.Encode(), data) {
			t.Error("the table encodes differently")
		}
		for rr := range table.All() {
			asker(table, rr.Header().Name, rr.Header().Rrtype)()
			asker(table, "x."+rr.Header().Name, dns.TypeA)()
		}
	})
}

func largeZone() *api.DNSContent {
	var lines []string
	for i := range 10_000 {
		lines = append(lines, fmt.Sprintf("host%04d A 192.0.2.1", i))
	}
	return zonetest.Content(domain, lines...)
}

func BenchmarkOneChangeIn10000SignedRecords(b *testing.B) {
	content := largeZone()
	signing := zonetest.Sign(b, content, signedAt, "one")
	table := zonetest.Compile(b, content, signing, nil)
	for b.Loop() {
		content.Sets[100].TTL++
		table = zonetest.Compile(b, content, signing, table)
	}
}

func BenchmarkAnswer(b *testing.B) {
	ask := asker(zonetest.Compile(b, largeZone(), nil, nil), "host5000.shop.test.", dns.TypeA)
	for b.Loop() {
		ask()
	}
}
