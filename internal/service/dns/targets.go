package dns

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// missingTargetsMax is how many records of one zone get a failing condition.
const missingTargetsMax = 20

// hostedNames finds names in the cluster's zones.
type hostedNames struct {
	view      *fsm.View
	automatic map[string]map[string]bool // hosts by domain, filled on demand
}

func newHostedNames(r *service.Report) *hostedNames {
	return &hostedNames{view: r.View, automatic: map[string]map[string]bool{}}
}

// judgeTargets reports the records that point to a name which the tenant's own zones should have, and do not.
func judgeTargets(r *service.Report, z *api.DNSZone) {
	names := service.Shared(r, newHostedNames)
	failures := 0
	for record := range fsm.DNSRecordsOf(r.View, z) {
		target, in := names.missingTarget(z, record)
		if in == nil {
			continue
		}
		c := r.Check(&z.Meta, api.EventDNSTargetMissing).With("record", record.Name)
		c.Names = []service.Ref{service.RefOf(api.KindDNSRecord, &record.Meta), service.RefOf(api.KindDNSZone, &in.Meta)}
		c.Fail("the %s record of %s points to %s, which does not exist", record.Type, api.DNSName(record.Host, z.Domain), target)
		c.Manually("Correct or delete that record, or create its target.").See("diagnose dns_zone/%s", in.Name)
		failures++
		if failures == missingTargetsMax {
			return
		}
	}
}

// missingTarget returns the first target of a record that is missing, and the zone that lacks it.
func (n *hostedNames) missingTarget(z *api.DNSZone, record *api.DNSRecord) (string, *api.DNSZone) {
	challenge := strings.HasPrefix(record.Host, "_acme-challenge") // its target exists only during an order
	if challenge || !slices.Contains([]string{"CNAME", "MX", "SRV"}, record.Type) {
		return "", nil
	}
	for _, value := range record.Values {
		fields, err := dnstext.Fields(value)
		if err != nil || len(fields) == 0 || fields[0] == `\#` {
			continue
		}
		target := dnstext.Absolute(fields[len(fields)-1], z.Domain)
		if in := fsm.EnclosingDNSZone(n.view, target); in != nil && in.Tenant == z.Tenant && !n.mayExist(in, target) {
			return target, in
		}
	}
	return "", nil
}

// mayExist is also true for a name that is delegated, or that a wildcard may cover.
func (n *hostedNames) mayExist(z *api.DNSZone, name string) bool {
	host, _ := api.DNSHost(name, z.Domain)
	if host == api.DNSApex || n.stored(z, host) || fsm.DNSRecordAbove(n.view, z, host, "NS", "DNAME") != nil {
		return true
	}
	for parent := host; parent != ""; {
		_, parent, _ = strings.Cut(parent, ".")
		if n.stored(z, strings.TrimSuffix("*."+parent, ".")) {
			return true
		}
	}
	if n.automatic[z.Domain] == nil {
		n.automatic[z.Domain] = map[string]bool{}
		for _, set := range fsm.AutomaticDNSSets(n.view, z) {
			n.automatic[z.Domain][set.Host] = true
		}
	}
	return n.automatic[z.Domain][host]
}

func (n *hostedNames) stored(z *api.DNSZone, host string) bool {
	for range fsm.DNSRecordsAt(n.view, z, host) {
		return true
	}
	return false
}
