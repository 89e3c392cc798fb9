package dnstext_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// examples are a type, a value as a user types it, and its data in example.com if that is spelled differently.
var examples = [][3]string{
	{"A", " 192.0.2.1 ", "192.0.2.1"},
	{"A", `\# 4 c0000201`, "192.0.2.1"},
	{"AAAA", "2001:DB8:0::1", "2001:db8::1"},
	{"AAAA", "::ffff:192.0.2.1"},
	{"AFSDB", "1 afs", "1 afs.example.com."},
	{"APL", "1:192.0.2.0/24 !2:2001:db8::/32"},
	{"CAA", "0 issue letsencrypt.org", `0 issue "letsencrypt.org"`},
	{"CAA", `0 issuewild ";"`},
	{"CAA", `0 issue ""`},
	{"CAA", `0 note "a\\b"`},
	{"CERT", "PGP 0 0 YWJj"},
	{"CNAME", "@", "example.com."},
	{"CNAME", "Bücher.Example.", "xn--bcher-kva.example."},
	{"CNAME", "a", "a.example.com."},
	{"CSYNC", "1 3 A NS"},
	{"DHCID", "AAIBY2/A"},
	{"DNAME", "example.net."},
	{"DS", "1 13 2 " + strings.Repeat("ab ", 32), "1 13 2 " + strings.Repeat("AB", 32)},
	{"EUI48", "00-00-5e-00-53-2a"},
	{"EUI64", "00-00-5e-ef-10-00-00-2a"},
	{"HINFO", `PC "Debian 12"`, `"PC" "Debian 12"`},
	{"HTTPS", "1 . alpn=h2,h3", `1 . alpn="h2,h3"`},
	{"IPSECKEY", "10 3 2 gw YWJj", "10 3 2 gw.example.com. YWJj"},
	{"KEY", "256 3 13 YWJj"},
	{"KX", "1 kx.example.net."},
	{"LOC", "52 22 23.000 N 04 53 32.000 E 2m 1m 10000m 10m"},
	{"MX", "10\tMail", "10 mail.example.com."},
	{"MX", "0 ."},
	{"NAPTR", `1 2 U E2U+sip "!^(.*)$!sip:\\1@x!" .`, `1 2 "U" "E2U+sip" "!^(.*)$!sip:\\1@x!" .`},
	{"NS", "ns.example.net."},
	{"OPENPGPKEY", "YWJj YWJj", "YWJjYWJj"},
	{"PTR", `My\ Printer._ipp._tcp`, `my\032printer._ipp._tcp.example.com.`},
	{"RP", `a\.b .`, `a\046b.example.com. .`},
	{"SMIMEA", "3 0 0 abcd"},
	{"SPF", "v=spf1 -all", `"v=spf1 -all"`},
	{"SRV", "0 5 5060 sip", "0 5 5060 sip.example.com."},
	{"SSHFP", "4 2 " + strings.Repeat("AB", 32)},
	{"SVCB", "0 svc.example.net."},
	{"TLSA", "3 0 0 ABCD", "3 0 0 abcd"},
	{"TXT", `v=DKIM1; n="a\b" (ü)`, `"v=DKIM1; n=\"a\\b\" (\195\188)"`},
	{"TXT", "( \"a; \"\r\n\t\"b\" )\n", `"a; " "b"`},
	{"TXT", `"a""b"`, `"a" "b"`},
	{"TXT", `""`},
	{"TXT", strings.Repeat("x", 2551), strings.Repeat(`"`+strings.Repeat("x", 255)+`" `, 10) + `"x"`},
	{"URI", `1 1 "https://example.com/"`},
	{"TYPE258", `\# 2 0161`},
	{"TYPE65280", `\# 2 AB CD`, `\# 2 abcd`},
	{"TYPE65280", `\# 0`},
}

func pack(t *testing.T, rr dns.RR) []byte {
	t.Helper()
	wire := make([]byte, dns.Len(rr)+1)
	n, err := dns.PackRR(rr, wire, 0, nil, false)
	if err != nil {
		t.Fatal(err)
	}
	return wire[:n]
}

func TestEveryTypeKeepsItsData(t *testing.T) {
	untested := api.DNSRecordTypes()
	for _, e := range examples {
		untested = slices.DeleteFunc(untested, func(name string) bool { return name == e[0] })
		want := e[2]
		if want == "" {
			want = e[1]
		}
		set := api.DNSSet{Host: "www", Type: e[0], TTL: 60, Values: []string{dnstext.Normalize(e[0], e[1]), want}}
		records, err := dnstext.Parse("example.com", set)
		if err != nil {
			t.Error(err)
			continue
		}
		if got := dnstext.Value(records[0]); got != want || !bytes.Equal(pack(t, records[0]), pack(t, records[1])) {
			t.Errorf("%s %s: got %s, want %s", e[0], e[1], got, want)
		}
		received, _, err := dns.UnpackRR(pack(t, records[0]), 0)
		if err != nil || dnstext.ReceivedValue(received) != want || received.Header().Name != "www.example.com." {
			t.Errorf("%s %s arrives as %v, %v", e[0], e[1], received, err)
		}
	}
	if len(untested) > 0 {
		t.Errorf("types without an example: %v", untested)
	}
}

func TestMalformedValuesAreRefused(t *testing.T) {
	for recordType, values := range map[string][]string{
		"A":         {"", "::1", "192.0.2", "192.0.2.010", "192.0.2.1/24", "192.0.2.1\nb A 192.0.2.2", `\# 0`},
		"AAAA":      {"192.0.2.1", "fe80::1%eth0"},
		"CAA":       {"0 issue", `0 is-sue "a"`},
		"CNAME":     {"a b", "a..b", "a,b", "https://example.com/", `a\`, `a\300`, strings.Repeat("a", 64), strings.Repeat("a.", 122) + "a"},
		"DS":        {"1 13 2", "1 13 2 abcd", "1 13 9 xyz"},
		"MX":        {"10", "mail", "65536 mail", "10 mail ; note", `\# 2 000a`},
		"TXT":       {`"open`, "\"a\"\n$TTL 1", `( "a"`},
		"TYPE65280": {"abcd", `\# 3 abcd`},
	} {
		for _, value := range values {
			if rr, err := dnstext.ParseValue("example.com", recordType, value); err == nil {
				t.Errorf("%s %q was read as %v", recordType, value, rr)
			}
		}
	}
}

func TestNamesHaveOneSpelling(t *testing.T) {
	for given, want := range map[string]string{
		"WWW.Example.": "www.example", `\065\.b.`: `a\046b`, "*._x.Straße.de": "*._x.xn--strae-oqa.de", "例え。jp": "xn--r8jz45g.jp", ".": "",
	} {
		if got := dnstext.Name(given); got != want {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
}

func TestTTLs(t *testing.T) {
	for text, want := range map[string]uint32{"0": 0, "300": 300, "1H30m": 5400, "2w": 1209600, "2147483647": 1<<31 - 1} {
		if got, ok := dnstext.ParseTTL(text); !ok || got != want {
			t.Errorf("%s: got %d", text, got)
		}
	}
	for _, text := range []string{"", "-1", "h", "1.5h", "5ms", "2147483648", "4294967295w"} {
		if got, ok := dnstext.ParseTTL(text); ok {
			t.Errorf("%q was read as %d", text, got)
		}
	}
}

func FuzzValues(f *testing.F) {
	for _, e := range examples {
		code, _ := dnstext.TypeCode(e[0])
		f.Add(code, e[1])
	}
	f.Fuzz(func(t *testing.T, code uint16, typed string) {
		recordType := dnstext.Type(code)
		value := dnstext.Normalize(recordType, typed)
		if again := dnstext.Normalize(recordType, value); again != value {
			t.Fatalf("%q is normalized again to %q", value, again)
		}
		rr, err := dnstext.ParseValue("example.com", recordType, value)
		if err != nil || !slices.Contains(api.DNSRecordTypes(), recordType) {
			return
		}
		pack(t, rr)
		if _, err := dnstext.ParseValue("", recordType, dnstext.Value(rr)); err != nil {
			t.Fatalf("%q cannot be exported: %v", value, err)
		}
	})
}
