package health_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (w *world) putRecord(name, line string) {
	words := strings.SplitN(line, " ", 3)
	w.must(fsm.DNSRecords.Put(&api.DNSRecord{Meta: owned(name), Zone: "shop", Host: words[0], Type: words[1], Values: words[2:]}))
}

// addAliases adds records whose targets exist, or may exist.
func (w *world) addAliases() {
	w.addForward()
	w.must(fsm.DNSZones.Put(&api.DNSZone{Meta: owned("shop"), Domain: shopDomain, Networks: []string{"inside"}}))
	w.repairDNS()
	w.putRecord("www", "www CNAME web")
	w.putRecord("outside", "docs CNAME pages.example.net.")
	w.putRecord("wildcard", "*.apps A 192.0.2.1")
	w.putRecord("covered", "blog CNAME a.blog.apps")
	w.putRecord("delegation", "lab NS ns.example.net.")
	w.putRecord("delegated", "ci CNAME ci.lab.shop.test.")
	w.putRecord("challenge", "_acme-challenge CNAME orders")
	w.putRecord("no-mail", "static MX 0 .")
}

func missingTargetPromise() promise {
	record := func(name, line string) func(*world) { return func(w *world) { w.putRecord(name, line) } }
	create := byHand("create its target", record("mail", "mail A 192.0.2.25"))
	return promise{kind: api.KindDNSZone, name: "shop", code: api.EventDNSTargetMissing, lossOnly: true, setUp: (*world).addAliases,
		faults: []fault{{"alias", record("smtp", "smtp CNAME mail"), create}, {"mail", record("mx", "@ MX 10 mail.shop.test."), create}}}
}

func TestARenameThatBreaksAnAliasIsARisk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addAliases()
	for _, c := range w.conditions() {
		if c.Code == api.EventDNSTargetMissing {
			t.Errorf("before the rename: %s", c.Reason)
		}
	}
	w.applyEdit(`PATCH vms/web {"power":"off"}`)
	w.reportVM(web, api.InstanceStopped, "")
	plan := w.planned("root", `POST vms/web/rename {"to":"front"}`)
	if plan == nil || len(plan.Risks) != 1 || plan.Risks[0].Condition != api.EventDNSTargetMissing {
		t.Errorf("got %+v", plan)
	}
}
