package zonefile_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
)

func compare(t *testing.T, text string, target zonefile.Target) *zonefile.Import {
	t.Helper()
	result, err := read(t, text).Compare(target)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// hosted is a zone after its first import.
func hosted(t *testing.T, text string) zonefile.Target {
	t.Helper()
	first := compare(t, text, zonefile.Target{Zone: api.DNSZone{Meta: api.Meta{Tenant: "default", Name: "shop"}}})
	target := zonefile.Target{Zone: *first.Zone, Content: &api.DNSContent{Domain: "example.com"}}
	for _, c := range first.Changes {
		target.Records = append(target.Records, *c.After)
	}
	return target
}

func wantChanges(t *testing.T, result *zonefile.Import, want string) {
	t.Helper()
	var steps []string
	for _, c := range result.Changes {
		sign := "+"
		if c.After == nil {
			sign = "-"
		}
		steps = append(steps, sign+c.Record().Host+"/"+c.Record().Type)
	}
	if got := strings.Join(steps, " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheSOABecomesSettings(t *testing.T) {
	z := hosted(t, example).Zone
	want := api.DNSSOA{Primary: "master.example.net", Contact: "dns.admin@example.com", MinSerial: 2026010102, TTL: 24 * time.Hour,
		Refresh: 2 * time.Hour, Retry: 15 * time.Minute, NegativeTTL: 2 * time.Minute}
	if *z.SOA != want || z.TTL != time.Hour || z.NameserverTTL != 48*time.Hour || z.Validate() != nil {
		t.Errorf("got %+v, %+v", z, z.SOA)
	}
	if z := hosted(t, "@ SOA . . 4294967295 0 0 0 0").Zone; z.SOA.MinSerial != 1 || z.Validate() != nil {
		t.Errorf("got %+v", z.SOA)
	}
}

func TestEveryStepOfAPruneIsValid(t *testing.T) {
	target := hosted(t, "a AAAA ::1\nx.b AAAA ::1\nwww TXT old")
	wantChanges(t, compare(t, "new AAAA ::1", target), "+new/AAAA")
	target.Prune = true
	wantChanges(t, compare(t, "www CNAME x.b\nx.b AAAA ::1", target), "-www/TXT +www/CNAME -a/AAAA")
	wantChanges(t, compare(t, "b DNAME example.net.", target), "-a/AAAA -www/TXT -x.b/AAAA +b/DNAME")
}

func TestManagedObjectsAreNotChanged(t *testing.T) {
	target := hosted(t, "a MX 1 mail")
	target.Prune = true
	target.Zone.Labels = map[string]string{api.ManagedLabel: "files"}
	target.Records[0].Labels = target.Zone.Labels
	target.Records[0].Values = []string{"1 mail"}
	wantChanges(t, compare(t, "a MX 1 mail", target), "")
	if result := compare(t, "@"+soa, target); result.Zone.SOA != nil || len(result.Changes) > 0 {
		t.Errorf("got %+v", result)
	}
	if _, err := read(t, "a MX 2 mail").Compare(target); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("got %v", err)
	}
}

func TestAutomaticRecordsStayAutomatic(t *testing.T) {
	target := hosted(t, "@"+soa)
	target.Content.Sets = []api.DNSSet{{Host: "web", Type: "A", TTL: 300, Values: []string{"192.0.2.1"}, Kind: api.KindVM, Name: "web"}}
	target.Content.Hidden = []api.DNSSet{{Host: "a.sub", Type: "AAAA", TTL: 300, Values: []string{"::1"}, Kind: api.KindDNSRecord}}
	wantChanges(t, compare(t, "web A 192.0.2.1", target), "")
	wantChanges(t, compare(t, "web A 192.0.2.1\n AAAA ::1", target), "+web/A +web/AAAA")

	var export strings.Builder
	if err := zonefile.Write(&export, target.Content, time.Hour); err != nil {
		t.Fatal(err)
	}
	target.Content.Sets = nil // the VM is deleted
	wantChanges(t, compare(t, export.String(), target), "+a.sub/AAAA")
	z, err := zonefile.Read(strings.NewReader(export.String()), zonefile.Options{KeepAutomatic: true})
	if err != nil || summary(z) != "web 300 A 192.0.2.1" {
		t.Errorf("got %+v, %v", z, err)
	}
}
