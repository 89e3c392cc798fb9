package zonefile_test

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
)

//go:embed testdata/example.zone
var example string

const soa = " SOA ns.example.net. dns.example.net. 7 3600 600 86400 90\n"

func parse(text, domain string) (*zonefile.Zone, error) {
	return zonefile.Read(strings.NewReader(text), zonefile.Options{Name: "db", Domain: domain, TTL: 300})
}

func read(t *testing.T, text string) *zonefile.Zone {
	t.Helper()
	z, err := parse(text, "example.com")
	if err != nil {
		t.Fatal(err)
	}
	return z
}

func summary(z *zonefile.Zone) string {
	var sets []string
	for _, s := range z.Sets {
		sets = append(sets, fmt.Sprintf("%s %d %s %s", s.Host, s.TTL, s.Type, strings.Join(s.Values, ",")))
	}
	return strings.Join(sets, "|")
}

var dialects = []struct {
	name, text, want string
	warnings         int
}{
	{"no header", "www a 192.0.2.1", "www 300 A 192.0.2.1", 0},
	{"last TTL", "a IN 1m A 192.0.2.1\n AAAA ::1", "a 60 A 192.0.2.1|a 60 AAAA ::1", 0},
	{"SOA minimum", "@" + soa + "a A 192.0.2.1", "a 90 A 192.0.2.1", 0},
	{"BIND secondary", "$ORIGIN .\n$TTL 5\nexample.com" + soa + " MX 1 example.net\n$ORIGIN b.example.com.\na CNAME @",
		"@ 5 MX 1 example.net.|a.b 5 CNAME b.example.com.", 0},
	{"origin without dot", "$origin Example.com\na A 192.0.2.1", "a 300 A 192.0.2.1", 0},
	{"Cloudflare", "example.com 3600 IN" + soa + "a.example.com. 1 IN A 192.0.2.1 ; cf_tags=cf-proxied:true", "a 300 A 192.0.2.1", 2},
	{"one second elsewhere", "a 1 A 192.0.2.1", "a 1 A 192.0.2.1", 0},
	{"GoDaddy", "_sip._tls.@ 600 IN SRV 1 1 443 @", "_sip._tls 600 SRV 1 1 443 example.com.", 0},
	{"Route 53", `\052.example.com. 60 A 192.0.2.1`, "* 60 A 192.0.2.1", 1},
	{"dig", "@ 9" + soa + "a 9 A 192.0.2.1\n NSEC @ A\n@ 9" + soa + "key. 0 ANY TSIG hmac-sha256. 1 300", "a 9 A 192.0.2.1", 1},
	{"duplicates", "a 9 MX 1 b\nA 5 MX 1 B.example.com.", "a 5 MX 1 b.example.com.", 1},
	{"target without dot", "a CNAME example.net", "a 300 CNAME example.net.example.com.", 1},
	{"escaped dot", `a RP b\.c .`, `a 300 RP b\046c.example.com. .`, 0},
	{"relative target", "a CNAME b.c\nb.c AAAA ::1", "a 300 CNAME b.c.example.com.|b.c 300 AAAA ::1", 0},
	{"owner without dot", "a.example.com AAAA ::1", "a.example.com 300 AAAA ::1", 1},
	{"unquoted TXT", "a TXT v=DMARC1; p=none", `a 300 TXT "v=DMARC1"`, 1},
	{"Latin-1 comment", "a AAAA ::1 ; M\xfcller's \"(", "a 300 AAAA ::1", 0},
	{"generate", `$GENERATE 10-12/2 ${0,3,n} MX "$ m${-1,2,x}"`, "a.0 300 MX 10 m09.example.com.|c.0 300 MX 12 m0b.example.com.", 0},
}

func TestDialects(t *testing.T) {
	for _, d := range dialects {
		t.Run(d.name, func(t *testing.T) {
			z := read(t, d.text)
			if got := summary(z); got != d.want || len(z.Warnings()) != d.warnings {
				t.Errorf("got %s, want %s; warnings: %q", got, d.want, z.Warnings())
			}
		})
	}
}

func TestFilesFromWindows(t *testing.T) {
	crlf := "\ufeff" + strings.ReplaceAll(example, "\n", "\r\n")
	var utf16 []byte
	for _, r := range crlf {
		utf16 = append(utf16, byte(r), byte(r>>8))
	}
	for _, text := range []string{crlf, crlf + "\x1a", string(utf16)} {
		if got := summary(read(t, text)); got != summary(read(t, example)) {
			t.Errorf("got %s", got)
		}
	}
}

func TestTheFileMayNameItsDomain(t *testing.T) {
	for _, text := range []string{example, "Example.com" + soa + "a AAAA ::1", "$ORIGIN .\nexample.com" + soa} {
		if z, err := parse(text, ""); err != nil || z.Domain != "example.com" {
			t.Errorf("%q: %+v, %v", text, z, err)
		}
	}
	if _, err := parse("@"+soa, ""); err == nil {
		t.Error("a file without a domain was accepted")
	}
}

var badLines = []string{
	"www CNAME a", "@ CNAME a", "example.net. A 192.0.2.1", "badexample.com. A 192.0.2.1", "$INCLUDE other.zone", "$TTL", "$FOO 1",
	"$GENERATE 0-65536 h$ AAAA ::1", "$GENERATE 2-1 h$ AAAA ::1", "$GENERATE 1-2 ${0,999} AAAA ::1", "$GENERATE 0-200 a AAAA ::$",
	"a A Parked", "a A", "a", "a ALIAS b", "a CH TXT b", "a -1 AAAA ::1", `a TXT "open`, "a TXT ( b", "a TXT b )", "a TXT \xfc",
	"a TXT “b”", "a..b AAAA ::1", "sub" + soa, "a.old AAAA ::1", "old DNAME b.", "#a AAAA ::1", " host AAAA ::1",
}

func TestErrorsNameTheirLine(t *testing.T) {
	for _, line := range badLines {
		_, err := parse("www A ( \n192.0.2.1 )\nold DNAME example.net.\n"+line, "example.com")
		if err == nil || !strings.HasPrefix(err.Error(), "db:4: ") {
			t.Errorf("%q: %v", line, err)
		}
	}
	for _, text := range []string{"", "; Transfer failed.", "{}", strings.Repeat("junk\n", 1000)} {
		if _, err := parse(text, "example.com"); err == nil || strings.Count(err.Error(), "\n") > 20 {
			t.Errorf("%.20q: %v", text, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, d := range dialects {
		f.Add(d.text)
	}
	for _, text := range append(slices.Clone(badLines), example) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parse(text, "example.com"); err != nil {
			return
		}
		if again := compare(t, text, hosted(t, text)); len(again.Changes) > 0 {
			t.Errorf("a second import changes %+v", again.Changes[0].Record())
		}
	})
}
