package httpd_test

import (
	"strings"
	"testing"
)

func TestATenantHostsOnlyItsGrantedDomains(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/team", `{"dns_domains":["team.example.com"]}`)
	s.want(201, "PUT", "/v1/dns_zones/main", `{"domain":"example.com"}`)
	s.want(409, "PUT", "/v1/dns_zones/taken", `{"domain":"eu.team.example.com"}`)
	ada := s.as("ada", `"role":"admin","tenants":["team"]`)
	ada(403, "PUT", "/v1/dns_zones/shop?tenant=team", `{"domain":"shop.example.com"}`)
	ada(403, "POST", "/v1/apply", `{"operations":[{"op":"dns_zone.put","body":{"tenant":"team","name":"shop","domain":"example.org"}}]}`)
	ada(403, "PATCH", "/v1/tenants/team", `{"dns_domains":["example.org"]}`)
	ada(404, "GET", "/v1/dns_zones/main/records?tenant=default", "")
	ada(404, "POST", "/v1/dns_zones/main/rotate-key?tenant=default", "")
	created := ada(201, "PUT", "/v1/dns_zones/shop?tenant=team", `{"domain":"eu.team.example.com"}`)
	s.want(204, "DELETE", "/v1/dns_zones/shop?tenant=team", "", "If-Match", "*")
	s.want(200, "PATCH", "/v1/tenants/team", `{"dns_domains":null}`)
	ada(403, "POST", "/v1/revert/dns_zone/shop?tenant=team", `{"to":`+strings.Trim(created.header.Get("ETag"), `"`)+`}`)
}

func TestAZoneRevealsNoHiddenVM(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.addNATGuests()
	s.want(201, "PUT", "/v1/dns_zones/main", `{"domain":"example.com"}`)
	ada := s.asRole("hostmaster", `{"rules":[{"verbs":["*"],"kinds":["dns_zone","dns_record","network","vm"]},
		{"effect":"deny","verbs":["read"],"kinds":["vm","dns_record"],"labels":{"env":"prod"}}]}`)
	ada(403, "PATCH", "/v1/dns_zones/main", `{"networks":["inside"]}`)
	s.want(200, "PATCH", "/v1/dns_zones/main", `{"networks":["inside"]}`)
	if got := string(ada(200, "GET", "/v1/dns_zones/main/records", "").body); strings.Contains(got, "prod") || !strings.Contains(got, "dev") {
		t.Fatal(got)
	}
	s.want(201, "PUT", "/v1/dns_records/www", `{"zone":"main","host":"www","type":"A","values":["192.0.2.1"],"labels":{"env":"prod"}}`)
	ada(403, "GET", "/v1/dns_zones/main/records", "")
}

func TestAPlanExplainsItsEffectOnDNS(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.addNATGuests()
	s.want(201, "PUT", "/v1/dns_zones/main", `{"domain":"example.com","networks":["inside"]}`)
	s.want(201, "PUT", "/v1/dns_records/old", `{"zone":"main","host":"old.team","type":"A","values":["192.0.2.1"]}`)
	grant := string(s.want(200, "PUT", "/v1/tenants/team?plan=true", `{"dns_domains":["team.example.com"]}`).body)
	if !strings.Contains(grant, "old.team A") {
		t.Error(grant)
	}
	for fields, want := range map[string]string{
		`"host":"www","values":["cdn.example.org"]`:  "cdn.example.org.example.com",
		`"host":"www.example.com","values":["dev"]`:  "www.example.com.example.com",
		`"host":"dev","values":["cdn.example.org."]`: "dev A 10.80.0.",
		`"host":"www","values":["dev"]`:              "",
	} {
		plan := string(s.want(200, "PUT", "/v1/dns_records/www?plan=true", `{"zone":"main","type":"CNAME",`+fields+`}`).body)
		if !strings.Contains(plan, want) || strings.Contains(plan, `"notes"`) != (want != "") || strings.Contains(plan, "dns_state") {
			t.Errorf("%s: %s", fields, plan)
		}
	}
}

func TestATSIGKeyGetsNoMorePowerThanItsAuthor(t *testing.T) {
	t.Parallel()
	s := withProd(t)
	s.want(201, "PUT", "/v1/dns_zones/main", `{"domain":"example.com"}`)
	s.want(201, "PUT", "/v1/dns_records/www", `{"zone":"main","host":"www","type":"A","values":["192.0.2.1"]}`)
	ada := s.asRole("hostmaster", `{"rules":[{"verbs":["*","reveal"],"kinds":["dns_zone","dns_record","secret"]},
		{"effect":"deny","verbs":["delete"],"kinds":["dns_record"],"names":["www"]}]}`)
	ada(403, "PATCH", "/v1/dns_zones/main", `{"keys":[{"name":"dhcp","secret":"dev","update":["*"]}]}`)
	ada(200, "PATCH", "/v1/dns_zones/main", `{"keys":[{"name":"dhcp","secret":"dev","update":["*.dyn"]}]}`)
}
