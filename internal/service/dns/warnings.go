package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// recordWarnings lists where a valid record probably does not do what its author meant.
func recordWarnings(view *fsm.View, z *api.DNSZone, record *api.DNSRecord) (warnings []string) {
	name := api.DNSName(record.Host, z.Domain)
	if host, doubled := api.DNSHost(record.Host, z.Domain); doubled {
		warnings = append(warnings, fmt.Sprintf("the host is relative to the zone, so its name is %s; did you mean %q?", name, host))
	}
	for _, value := range record.Values {
		for _, target := range dnstext.Unqualified(record.Type, value) {
			if warning := targetWarning(view, z, target); warning != "" {
				warnings = append(warnings, warning)
			}
		}
	}
	if subzone := fsm.EnclosingDNSZone(view, name); subzone != z {
		return append(warnings, "it is not served, because it is in the hosted subzone "+subzone.Domain)
	}
	cut := fsm.DNSRecordAbove(view, z, record.Host, "NS")
	if cut == nil && record.Type != "NS" && record.Type != "DS" {
		cut = fsm.DNSRecordAt(view, z, record.Host, "NS")
	}
	if glue := record.Type == "A" || record.Type == "AAAA"; cut != nil && !glue {
		warnings = append(warnings, "it is not served, because "+api.DNSName(cut.Host, z.Domain)+" is delegated to other servers")
	}
	if record.Type == "DS" && fsm.DNSRecordAt(view, z, record.Host, "NS") == nil {
		warnings = append(warnings, "a DS record has no effect without NS records of the same host")
	}
	return warnings
}

// targetWarning accepts a relative target that is one label, or that exists in the zone.
func targetWarning(view *fsm.View, z *api.DNSZone, target string) string {
	if !strings.Contains(target, ".") {
		return ""
	}
	for range fsm.DNSRecordsAt(view, z, strings.ToLower(target)) {
		return ""
	}
	if _, err := netip.ParseAddr(target); err == nil && !z.Reverse() {
		return fmt.Sprintf("the target %s is an IP address, but must be a host name", target)
	}
	return fmt.Sprintf("the target %s has no final dot, so it means %s; did you mean %q?", target, api.DNSName(target, z.Domain), target+".")
}

// zoneWarnings lists where a valid zone probably does not do what its author meant.
func zoneWarnings(c service.Caller, view *fsm.View, z *api.DNSZone) (warnings []string) {
	for _, server := range fsm.DNSNameservers(view, z) {
		host, within := api.DNSHost(server, z.Domain)
		switch {
		case server == fsm.DNSPlaceholder && len(z.Nameservers) == 0:
			warnings = append(warnings, "it has no nameservers, so its NS record names localhost; set them before you delegate the domain")
		case within && fsm.EnclosingDNSZone(view, server) == z && len(fsm.DNSAddressesAt(view, z, host)) == 0:
			warnings = append(warnings, "the name server "+server+" needs an A or AAAA record in this zone")
		}
	}
	transfers := len(z.AllowTransfer) > 0 || slices.ContainsFunc(z.Keys, func(k api.TSIGKey) bool { return k.Transfer })
	if len(z.Notify) > 0 && !transfers {
		warnings = append(warnings, "its secondaries cannot transfer it; add a key with transfer = true, or set allow_transfer")
	}
	if hidden := recordsOfParent(c, view, z.Domain); hidden != "" {
		warnings = append(warnings, "it hides "+hidden)
	}
	return warnings
}

// recordsOfParent names the records that a hosted parent has within a domain; empty: the caller sees none.
func recordsOfParent(c service.Caller, view *fsm.View, domain string) string {
	parent := fsm.ParentDNSZone(view, domain)
	if parent == nil {
		return ""
	}
	var hidden []string
	host, _ := api.DNSHost(domain, parent.Domain)
	for record := range fsm.DNSRecordsWithin(view, parent, host) {
		if c.Sees(api.KindDNSRecord, api.Key(record.Tenant, record.Name)) {
			hidden = append(hidden, record.Host+" "+record.Type)
		}
	}
	if len(hidden) == 0 {
		return ""
	}
	return fmt.Sprintf("these records of %s: %s", parent.Domain, service.FirstOf(hidden))
}
