package httpd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// sendAll sends requests of the form "METHOD PATH BODY", which must succeed.
func (s *server) sendAll(requests ...string) {
	s.tb.Helper()
	status := map[string]int{"PUT": 201, "PATCH": 200, "DELETE": 204}
	for _, request := range requests {
		method, rest, _ := strings.Cut(request, " ")
		path, body, _ := strings.Cut(rest, " ")
		var headers []string
		if method == "DELETE" {
			headers = []string{"If-Match", "*"}
		}
		s.want(status[method], method, "/v1/"+path, body, headers...)
	}
}

func withShop(t *testing.T) *server {
	s := newServer(t)
	s.sendAll(`PUT networks/lan {"driver":"nat","subnets":["10.80.0.0/24"]}`,
		`PUT firewalls/front {"rules":[{"direction":"ingress","protocol":"tcp","ports":["443"]}]}`,
		`PUT vms/web {"cpus":1,"memory_bytes":134217728,"labels":{"tier":"gold"},"nics":[{"network":"lan","firewalls":["front"]}]}`,
		`PUT vms/other {"cpus":1,"memory_bytes":134217728,"labels":{"tier":"gold"},"nics":[{"network":"lan"}]}`,
		`PATCH config/cluster {"forward_ports":"20022"}`,
		`PUT forwards/ssh {"vm":"web","ports":["tcp/20022"]}`,
		`PUT backup_stores/vault {"url":"/srv/vault"}`,
		`PUT backup_policies/nightly {"store":"vault","vms":{"tier":"gold"},"every_ns":86400000000000}`,
		`PUT compliance_rules/tiered {"all_vms":true,"require_labels":["tier"]}`,
		`PUT receivers/chat {"type":"webhook","url":"https://hook.invalid"}`,
		`PUT alert_routes/all {"to":["chat"]}`,
		`PUT dns_zones/site {"domain":"example.com","nameservers":["ns1.example.net"]}`,
		`PUT dns_records/home {"zone":"site","host":"www","type":"A","values":["192.0.2.1"]}`,
		`PATCH vms/web {"priority":5}`, `PATCH vms/web {"cpus":2}`, `PATCH vms/web {"memory_bytes":268435456}`)
	return s
}

func TestDiagnosisRanksAMistakeAboveHarmlessEdits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ about, mistake, want string }{
		{"vm/web", `PATCH vms/web {"labels":{"tier":"Gold"}}`, "default/nightly no longer"},
		{"vm/web", `PATCH backup_policies/nightly {"vms":{"tier":"glod"}}`, "glod"},
		{"vm/web", `DELETE backup_policies/nightly`, "default/nightly was deleted"},
		{"vm/web", `PATCH firewalls/front {"rules":[{"direction":"ingress","protocol":"tcp","ports":["433"]}]}`, "433"},
		{"vm/web", `PATCH forwards/ssh {"vm":"other"}`, "default/ssh was changed"},
		{"forward/ssh", `PATCH firewalls/front {"rules":null}`, "default/front"},
		{"backup_policy/nightly", `PATCH vms/web {"labels":{"tier":"Gold"}}`, "Gold"},
		{"compliance_rule/tiered", `PATCH vms/web {"labels":{"tier":null}}`, "labels.tier"},
		{"receiver/chat", `PATCH alert_routes/all {"match":{"team":"dab"}}`, "dab"},
		{"dns_zone/site", `PATCH dns_records/home {"values":["192.0.2.11"]}`, "192.0.2.11"},
		{"dns_zone/site", `DELETE dns_records/home`, "www A"},
	} {
		t.Run(c.about+" "+c.want, func(t *testing.T) {
			t.Parallel()
			s := withShop(t)
			s.sendAll(c.mistake, `PATCH vms/web {"description":"harmless"}`, `PATCH vms/web {"labels":{"ticket":"harmless"}}`,
				`PATCH dns_zones/site {"description":"harmless"}`, `PATCH vms/other {"priority":7}`)
			var d api.Diagnosis
			s.want(200, "GET", "/v1/diagnose/"+c.about, "").into(t, &d)
			var texts []string
			for _, f := range d.Facts {
				texts = append(texts, f.Text)
			}
			at := slices.IndexFunc(texts, func(text string) bool { return strings.Contains(text, c.want) })
			if at < 0 || at > 2 || strings.Contains(fmt.Sprint(texts[:at]), "harmless") || strings.Contains(fmt.Sprint(texts), "was created") {
				t.Errorf("got:\n%s", strings.Join(texts, "\n"))
			}
		})
	}
}

func TestTheHistoryOfAZoneHasItsRecords(t *testing.T) {
	t.Parallel()
	s := withShop(t)
	s.sendAll(`PATCH dns_zones/site {"description":"shop"}`, `DELETE dns_records/home`)
	type historyPage struct {
		Items []api.HistoryItem
		Next  string
	}
	var got []string
	for before := "0"; before != ""; {
		var page historyPage
		s.want(200, "GET", "/v1/history/dns_zone/site?parts=true&limit=1&before="+before, "").into(t, &page)
		for _, item := range page.Items {
			got = append(got, fmt.Sprint(item.Op, " ", len(item.Parts)))
		}
		before = page.Next
	}
	if want := []string{"dns_record.delete 1", "dns_zone.put 0", "dns_record.put 1", "dns_zone.put 0"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	var own historyPage
	s.want(200, "GET", "/v1/history/dns_zone/site", "").into(t, &own)
	if len(own.Items) != 2 {
		t.Errorf("without parts: got %+v", own)
	}
}

func TestPartsAndLinksAreShownOnlyToTheirReaders(t *testing.T) {
	t.Parallel()
	s := withShop(t)
	s.sendAll(`DELETE dns_records/home`, `PATCH vms/web {"labels":{"tier":"Gold"}}`, `PUT roles/most {"inherits":["admin"],`+
		`"rules":[{"effect":"deny","verbs":["*"],"kinds":["dns_record","backup_policy"],"names":["home","nightly"]}]}`)
	denied := s.as("denied", `"role":"most"`)
	for path, name := range map[string]string{"history/dns_zone/site?parts=true": "default/home", "why/dns_zone/site": "default/home",
		"diagnose/dns_zone/site": "default/home", "diagnose/vm/web": "nightly"} {
		if body := string(s.want(200, "GET", "/v1/"+path, "").body); !strings.Contains(body, name) {
			t.Errorf("%s lacks %s: %s", path, name, body)
		}
		if body := string(denied(200, "GET", "/v1/"+path, "").body); strings.Contains(body, name) {
			t.Errorf("%s reveals %s: %s", path, name, body)
		}
	}
}
