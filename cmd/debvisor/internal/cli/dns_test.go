//go:build linux

package cli

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const exampleZoneFile = "../../../../internal/service/dns/lib/zonefile/testdata/example.zone"

const booksRecord = `
dns_record "%s" {
  zone   = "books"
  host   = %q
  type   = %q
  values = [%[4]q, %[4]q]
  ttl    = 0
}
`

const booksZone = `
dns_zone "books" {
  domain      = "Bücher.Example."
  nameservers = ["NS1.example.com.", "ns1.example.com"]
  allow_query = ["127.0.0.1"]
  ttl         = 600
  soa { contact = "Admin.example.com." }
}
`

func TestDNSCommands(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.importsZone()
	u.editsRecords()
	u.appliesDNSFiles()
	u.revertsZone()
	u.rotatesDNSKey()
	u.prunesAsATenant()
	for _, name := range []string{"dns zone list", "dns zone show shop", "dns record list", "dns record show shop-mx", "dns status"} {
		u.speaks(t, name, "", "")
	}
	u.speaks(t, "dns zone import", "shop --prune --plan --file "+exampleZoneFile, "changes")
	u.speaks(t, "dns zone delete", "shop --plan", "changes")
	u.says("__complete dns record set shop ma", "mail")
	u.must("dns zone delete shop sub books")
	u.says("dns record list -o json", "[]")
}

// zoneHas checks the TTL and the values of a set. An empty text stands for no set.
func (u *user) zoneHas(zone, host, recordType, want string) {
	u.t.Helper()
	var rows []dnsRecordRow
	decodeJSON(u.t, u.must("dns record list -o json "+zone), &rows)
	got := ""
	if at := slices.IndexFunc(rows, func(r dnsRecordRow) bool { return r.Host == host && r.Type == recordType }); at >= 0 {
		got = rows[at].ttlCell() + " " + strings.Join(rows[at].Values, "|")
	}
	if got != want {
		u.t.Errorf("%s %s: got %q, want %q", host, recordType, got, want)
	}
}

func (u *user) importsZone() {
	dir := u.t.TempDir()
	u.must("dns zone import shop --plan --file " + exampleZoneFile)
	u.exits(statusNotFound, "dns zone show shop")
	u.must("dns zone import shop --domain Example.com. --yes --file " + exampleZoneFile)
	u.zoneHas("shop", "@", "SOA", `86400 master.example.net. dns\.admin.example.com. 2026010102 7200 900 1209600 120`)
	u.zoneHas("shop", "mail", "A", "0 192.0.2.25")
	u.must("dns zone create sub --domain dev.example.com --ttl 60 --nameserver ns.example.net")
	u.must("dns zone export shop --out " + dir + "/export")
	for _, file := range []string{exampleZoneFile, dir + "/export"} {
		u.says("dns zone import shop --prune -o json --file "+file, `"changed": 0`)
	}
	u.must("tenant create other --dns-domains Other.Example.")
	clash := writeIn(u.t, dir, "clash", "new A 192.0.2.1\nwww CNAME new\n")
	u.refuses(map[string]string{
		"dns zone import shop --file " + clash:                      clash + ":2: ",
		"dns zone import shop --domain example.net --file " + clash: "example.com",
		"dns zone import x --domain other.example --file " + clash:  "other.example",
	})
	u.zoneHas("shop", "new", "A", "")
}

func (u *user) editsRecords() {
	for _, c := range []struct{ command, host, recordType, want string }{
		{"set shop WWW.example.com. a 192.0.2.1 192.0.2.2", "www", "A", "300 192.0.2.1|192.0.2.2"},
		{"set example.com www.example.com A --ttl 0", "www", "A", "0 192.0.2.1|192.0.2.2"},
		{"set shop-www-a --values 192.0.2.3,192.0.2.4 --ttl=", "www", "A", "3600 192.0.2.3|192.0.2.4"},
		{"set shop @ MX 20 mx.example.net.", "@", "MX", "3600 20 mx.example.net."},
		{"set note --zone shop --host n --type TXT --values a,b;c --ttl 5m", "n", "TXT", `300 "a,b;c"`},
		{"create shop x.y AAAA ::1", "x.y", "AAAA", "3600 ::1"},
		{"create shop x-y AAAA ::2", "x-y", "AAAA", "3600 ::2"},
		{"delete shop x-y aaaa", "x-y", "AAAA", ""},
		{"delete --zone shop --host x.y --type AAAA", "x.y", "AAAA", ""},
		{"delete note", "n", "TXT", ""},
	} {
		u.must("dns record " + c.command)
		u.zoneHas("shop", c.host, c.recordType, c.want)
	}
	for command, status := range map[string]int{
		"create shop www A 192.0.2.9": statusConflict, "set shop www CNAME mail": statusConflict, "set shop www A ::1": statusError,
		"set shop example.net. A 192.0.2.9": statusError, "set none www A 192.0.2.9": statusNotFound, "delete shop @ NS": statusNotFound,
		"delete shop www": statusUsage, "delete shop www A 192.0.2.3": statusUsage,
	} {
		u.exits(status, "dns record "+command)
	}
}

func (u *user) appliesDNSFiles() {
	dir := u.t.TempDir()
	file := writeIn(u.t, dir, "books.hcl", fmt.Sprintf(booksRecord, "key", "Key.bücher.example.", "txt", "v=DKIM1; p=ü")+booksZone)
	u.must("apply -f " + file)
	u.says("apply -o json -f "+file, `"changed": 0`)
	u.zoneHas("books", "key", "TXT", `0 "v=DKIM1; p=ü"`)
	u.zoneHas("books", "@", "NS", "600 ns1.example.com.")
	for _, c := range [][4]string{
		{"key.bücher.example.", "CNAME", "a", ":2:"}, {"a", "MX", "mail", ":2:"}, {"example.net.", "TXT", "a", ":4:"},
	} {
		bad := writeIn(u.t, dir, "bad.hcl", fmt.Sprintf(booksRecord, "bad", c[0], c[1], c[2]))
		u.refuses(map[string]string{"apply -f " + bad: bad + c[3]})
	}
}

func (u *user) revertsZone() {
	records := func() string {
		_, afterSOA, _ := strings.Cut(u.must("dns zone export shop").out, "\tNS\t")
		return afterSOA
	}
	want := records()
	wrong := writeIn(u.t, u.t.TempDir(), "wrong", "@ NS ns.example.org.\n@ MX 1 www\nwww CNAME example.org.\n")
	for _, mistake := range []string{"import shop --prune --file " + wrong, "delete shop"} {
		_, undo, _ := strings.Cut(u.must("dns zone "+mistake).err, "debvisor ")
		undo, _, _ = strings.Cut(undo, "\n")
		u.must(undo)
		u.says(undo+" -o json", `"changed": 0`)
		if got := records(); got != want {
			u.t.Errorf("after %s and %s:\n%s", mistake, undo, got)
		}
	}
}

func (u *user) rotatesDNSKey() {
	u.exits(statusConflict, "dns zone ds shop")
	u.must("dns zone set shop --dnssec")
	first := u.must("dns zone ds shop").out
	second := u.must("dns zone rotate-key shop").out
	if both := u.must("dns zone ds shop").out; both != first+second || strings.Count(both, "example.com. IN DS ") != 2 {
		u.t.Errorf("got %q after %q and %q", both, first, second)
	}
	confirms := func(command, phase string) {
		var status api.DNSSECStatus
		decodeJSON(u.t, u.must("dns zone "+command+" shop --confirm --ds-ttl 1d -o json"), &status)
		if status.Phase != phase || status.RetireAt.IsZero() {
			u.t.Errorf("%s --confirm: %+v", command, status)
		}
	}
	confirms("rotate-key", api.DNSSECRotating)
	u.must("dns zone set shop --dnssec=false")
	u.refuses(map[string]string{"dns zone rotate-key shop --confirm": ""})
	confirms("ds", api.DNSSECDisabling)
}

func (u *user) prunesAsATenant() {
	u.must("tenant create team --dns-domains team.test")
	var key api.ShownSecret
	decodeJSON(u.t, u.must("key create ada --role developer --tenant-only team -o json"), &key)
	ada := &user{t: u.t, env: maps.Clone(u.env)}
	ada.env["DEBVISOR_KEY"] = key.Key
	file := filepath.Join(u.t.TempDir(), "team.hcl")
	for _, name := range []string{"old", "new"} {
		if err := os.WriteFile(file, fmt.Appendf(nil, `dns_zone %q { domain = "team.test" }`, name), 0o600); err != nil {
			u.t.Fatal(err)
		}
		ada.must("apply --prune --set team --yes --tenant team -f " + file)
	}
	ada.exits(statusNotFound, "dns zone show old --tenant team")
}
