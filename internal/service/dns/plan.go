package dns

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// recordWarningsMax is how many warnings about records one plan shows.
const recordWarningsMax = 100

func planNotes(c service.Caller, plan *service.Plan) error {
	var warnings []api.Note
	for i := range plan.Changes {
		switch change := &plan.Changes[i]; change.Kind {
		case api.KindDNSRecord:
			record := fsm.DNSRecords.Get(plan.After, change.Key)
			if record == nil {
				continue
			}
			if err := checkValues(plan.After, record); err != nil {
				return err
			}
			warnings = append(warnings, plannedRecordWarnings(plan.After, record)...)
		case api.KindDNSZone:
			noteZone(c, plan, change.Key)
		case api.KindTenant:
			noteGrants(c, plan, change)
		case fsm.DNSStates.Kind():
			delete(plan.Revisions, change.Kind+"/"+change.Key)
			noteAutomaticRecords(c, plan, change.Key)
		}
	}
	if more := len(warnings) - recordWarningsMax; more > 0 {
		warnings = append(warnings[:recordWarningsMax], plannote.Warning("omitted", "%d more warnings about DNS records", more))
	}
	plan.Add(warnings...)
	return nil
}

func plannedRecordWarnings(view *fsm.View, record *api.DNSRecord) (notes []api.Note) {
	key := api.Key(record.Tenant, record.Name)
	for _, warning := range recordWarnings(view, fsm.DNSZones.Get(view, api.Key(record.Tenant, record.Zone)), record) {
		notes = append(notes, plannote.Warning("dns_record", "dns_record %s: %s", key, warning).On(api.KindDNSRecord, key))
	}
	return notes
}

// noteGrants warns the provider, because the tenant that later creates the subzone cannot see the records that it hides.
func noteGrants(c service.Caller, plan *service.Plan, change *api.Change) {
	was, is := service.Sides[api.Tenant](change)
	for _, domain := range is.DNSDomains {
		if slices.Contains(was.DNSDomains, domain) {
			continue
		}
		if hidden := recordsOfParent(c, plan.After, domain); hidden != "" {
			plan.Add(plannote.Warning("dns_hidden", "a zone for %s will hide %s", domain, hidden).On(change.Kind, change.Key))
		}
	}
}

func noteZone(c service.Caller, plan *service.Plan, key string) {
	note := func(severity, text string) {
		plan.Add(api.Note{Severity: severity, Code: plannote.DNSZone, Text: "dns_zone " + key + ": " + text}.On(api.KindDNSZone, key))
	}
	was := fsm.DNSZones.Get(plan.Before, key)
	z := fsm.DNSZones.Get(plan.After, key)
	if z == nil {
		if was != nil && fsm.DNSZoneOf(plan.After, was.Domain) == nil {
			note(api.SeverityWarning, deletionWarning(plan, was))
		}
		return
	}
	for _, warning := range zoneWarnings(c, plan.After, z) {
		note(api.SeverityWarning, warning)
	}
	showDS := "debvisor dns zone ds " + z.Name + service.TenantFlag(z.Tenant)
	switch status := dnssecStatus(plan.After, z); {
	case status.KeyWanted && len(status.Keys) > 0:
		note(api.SeverityInfo, "a second key is added, and both sign until you confirm the new DS record; see: "+showDS)
	case status.KeyWanted:
		note(api.SeverityInfo, "it gets a signing key; for its DS record, run: "+showDS)
	case status.Unconfirmed:
		note(api.SeverityWarning, status.Advice+" Run: "+status.Next)
	case !status.RetireAt.IsZero():
		note(api.SeverityWarning, status.Advice)
	case was == nil && len(status.Keys) > 0:
		note(api.SeverityInfo, "it keeps the signing key that "+z.Domain+" had before")
	}
}

func deletionWarning(plan *service.Plan, z *api.DNSZone) string {
	text := "the cluster stops answering for " + z.Domain
	if n := len(fsm.ChildDNSZones(plan.After, z)); n > 0 && fsm.ParentDNSZone(plan.After, z.Domain) == nil {
		text += fmt.Sprintf("; its hosted subzones (%d) lose their delegation", n)
	}
	if len(z.Notify) > 0 {
		text += "; its secondaries keep their copies until these expire"
	}
	switch {
	case len(fsm.DNSStates.Get(plan.Before, z.Domain).Keys) == 0:
	case fsm.DNSStates.Get(plan.After, z.Domain) == nil:
		text += "; its signing keys are destroyed, so remove its DS records"
	default:
		text += fmt.Sprintf("; its signing keys are destroyed after %s, so remove its DS records", api.TimeSpan(api.DNSStateRetention))
	}
	return text
}

// noteAutomaticRecords names the records of VMs and forwards that a zone gains or loses.
func noteAutomaticRecords(c service.Caller, plan *service.Plan, domain string) {
	z := fsm.DNSZoneOf(plan.After, domain)
	if z == nil || !c.Sees(api.KindDNSZone, api.Key(z.Tenant, z.Name)) {
		return
	}
	before := automaticRecords(plan.Before, domain)
	after := automaticRecords(plan.After, domain)
	note := func(verb string, these, others map[string]api.DNSSet) {
		var lines []string
		newNote := plannote.Info
		for line, set := range these {
			if _, both := others[line]; both || !c.Sees(set.Kind, api.Key(z.Tenant, set.Name)) {
				continue
			}
			lines = append(lines, announcement(plan, z, line, set))
			if fsm.DNSRecordAt(plan.After, z, set.Host, "A", "AAAA", "CNAME", "NS") != nil { // a stored record takes the name
				newNote = plannote.Warning
			}
		}
		slices.Sort(lines)
		lines = slices.Compact(lines)
		if len(lines) > 0 {
			plan.Add(newNote("dns_automatic", "%s %s automatic DNS records: %s", domain, verb, service.FirstOf(lines)).
				On(api.KindDNSZone, api.Key(z.Tenant, z.Name)))
		}
	}
	note("loses", before, after)
	note("gets", after, before)
}

// announcement omits an address that the real run chooses again, also as the name of a reverse record.
func announcement(plan *service.Plan, z *api.DNSZone, line string, set api.DNSSet) string {
	vm := fsm.VMs.Get(plan.After, api.Key(z.Tenant, set.Name))
	provisional := func(value string) bool { return slices.Contains(plan.Provisional, value) }
	switch {
	case slices.ContainsFunc(set.Values, provisional):
		return set.Host + " " + set.Type
	case set.Type == "PTR" && vm != nil && slices.ContainsFunc(vm.NICs, func(n api.NIC) bool {
		return slices.ContainsFunc(n.Addresses, provisional)
	}):
		return set.Type + " " + strings.Join(set.Values, " ")
	}
	return line
}

// automaticRecords has the sets by their text.
func automaticRecords(view *fsm.View, domain string) map[string]api.DNSSet {
	z := fsm.DNSZoneOf(view, domain)
	if z == nil {
		return nil
	}
	sets := map[string]api.DNSSet{}
	for _, set := range fsm.AutomaticDNSSets(view, z) {
		sets[set.Host+" "+set.Type+" "+strings.Join(set.Values, " ")] = set
	}
	return sets
}
