package fsm

import (
	"iter"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// DNSZones is the table of api.DNSZone.
var DNSZones = table[api.DNSZone](api.KindDNSZone,
	indexed("domain", func(z *api.DNSZone) []string { return []string{dnsPath(z.Domain)} }),
	indexed("publishes", func(z *api.DNSZone) []string {
		if z.Reverse() || len(z.Networks) == 0 && !z.Forwards {
			return nil
		}
		return []string{z.Tenant}
	}),
	refers("networks", api.KindNetwork, func(z *api.DNSZone) (keys []string) {
		for _, name := range z.Networks {
			keys = append(keys, api.Key(z.Tenant, name))
		}
		return keys
	}),
	refers("keys.secret", api.KindSecret, func(z *api.DNSZone) (keys []string) {
		for i := range z.Keys {
			keys = append(keys, api.Key(z.Tenant, z.Keys[i].Secret))
		}
		return keys
	}))

func dnsService() service {
	return service{
		tables:      []anyTable{DNSZones, DNSRecords, DNSStates},
		transitions: []erasable{UpdateDNSZone, RotateDNSKey, AddDNSKey, ConfirmDS, MaintainDNS},
		rules:       map[string]any{api.KindDNSZone: rule[api.DNSZone](keepDomain)},
	}
}

// dnsPath lists the labels of a name or host from the right, so that the path of a name is a prefix of those below it.
func dnsPath(name string) string {
	if name == api.DNSApex {
		return ""
	}
	labels := strings.Split(name, ".")
	slices.Reverse(labels)
	return strings.Join(labels, ".") + "."
}

// dnsSuffixes yields a name, and then the names above it.
func dnsSuffixes(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := name; rest != "" && yield(rest); {
			_, rest, _ = strings.Cut(rest, ".")
		}
	}
}

// DNSZoneOf returns the zone with that domain, or nil.
func DNSZoneOf(r Reader, domain string) *api.DNSZone {
	return first(DNSZones.By(r, "domain", dnsPath(domain)))
}

// EnclosingDNSZone returns the hosted zone that answers for a name, or nil.
func EnclosingDNSZone(r Reader, name string) *api.DNSZone {
	for domain := range dnsSuffixes(name) {
		if z := DNSZoneOf(r, domain); z != nil {
			return z
		}
	}
	return nil
}

// ParentDNSZone returns the nearest hosted zone above a domain, or nil. It may belong to another tenant.
func ParentDNSZone(r Reader, domain string) *api.DNSZone {
	_, above, _ := strings.Cut(domain, ".")
	return EnclosingDNSZone(r, above)
}

// dnsZonesWithin yields the zones at and below a domain, parents first.
func dnsZonesWithin(r Reader, domain string) iter.Seq[*api.DNSZone] {
	return DNSZones.scan(r, "domain_prefix", dnsPath(domain))
}

// ChildDNSZones lists the zones whose nearest hosted parent is z.
func ChildDNSZones(r Reader, z *api.DNSZone) (children []*api.DNSZone) {
	for below := range dnsZonesWithin(r, z.Domain) {
		if below.Domain != z.Domain && (len(children) == 0 || !api.DNSWithin(below.Domain, children[len(children)-1].Domain)) {
			children = append(children, below)
		}
	}
	return children
}

// DNSPlaceholder is the name server of a zone for which none is set. Resolvers that forward to the cluster need no other.
const DNSPlaceholder = "localhost"

// DNSNameservers is the nameservers of a zone, with their default.
func DNSNameservers(r Reader, z *api.DNSZone) []string {
	for ; z != nil; z = ParentDNSZone(r, z.Domain) {
		if len(z.Nameservers) > 0 {
			return z.Nameservers
		}
	}
	return []string{DNSPlaceholder}
}

// DNSDomainHolder returns the tenant with the most specific grant that contains a domain; empty: there is none.
func DNSDomainHolder(r Reader, domain string) string {
	for granted := range dnsSuffixes(domain) {
		if t := first(Tenants.By(r, "dns_domain", granted)); t != nil {
			return t.Name
		}
	}
	return ""
}

func keepDomain(_ *Tx, before, after *api.DNSZone) *api.Error {
	if before != nil && after != nil && before.Domain != after.Domain {
		return api.Invalid("domain", "cannot be changed").Allow("%s", before.Domain).Do("create another zone for the new domain")
	}
	return nil
}

// checkDNS runs after a whole entry, so that one apply can replace an A record with a CNAME, or give a zone another name.
func checkDNS(tx *Tx) *api.Error {
	for _, c := range tx.changes {
		var err *api.Error
		switch c.kind {
		case api.KindTenant:
			err = checkDNSGrants(tx, c)
		case api.KindDNSZone:
			err = checkDNSZone(tx, c)
		case api.KindDNSRecord:
			err = checkDNSRecord(tx, c)
		}
		if err != nil {
			return err.OnMissing(c.kind, c.key)
		}
	}
	return nil
}

func checkDNSZone(tx *Tx, c change) *api.Error {
	before, z := sides[api.DNSZone](c)
	if before != nil && z != nil {
		return keepDomain(tx, before, z) // one apply may have deleted and created it
	}
	if before != nil {
		if record := first(DNSRecordsOf(tx, before)); record != nil {
			return api.Errorf(api.CodeConflict, "still has records, such as %s %s (dns_record %s)", record.Host, record.Type, record.Name).
				Do("delete it with its records: debvisor dns zone delete %s", before.Name).Naming(api.KindDNSRecord, keyOf(&record.Meta))
		}
	}
	if z == nil {
		return nil
	}
	if holder := DNSDomainHolder(tx, z.Domain); holder != "" && holder != z.Tenant {
		return foreignDomain(z)
	}
	for other := range DNSZones.By(tx, "domain", dnsPath(z.Domain)) {
		if other.Tenant != z.Tenant {
			return foreignDomain(z)
		}
		if other != z {
			return api.Errorf(api.CodeConflict, "%s is already hosted by dns_zone %s", z.Domain, other.Name).At("domain").
				Do("use that zone").
				Naming(api.KindDNSZone, keyOf(&other.Meta))
		}
	}
	if DNSZones.Len(tx) > api.DNSZonesMax || len(slices.Collect(DNSZones.Prefix(tx, z.Tenant+"/"))) > api.DNSZonesTenantMax {
		return api.Errorf(api.CodeLimit, "there would be too many zones").
			Allow("at most %d in a tenant, and %d in the cluster", api.DNSZonesTenantMax, api.DNSZonesMax)
	}
	return nil
}

func foreignDomain(z *api.DNSZone) *api.Error {
	return api.Errorf(api.CodeConflict, "%s belongs to another tenant", z.Domain).At("domain").
		Do("choose a domain within this tenant's dns_domains, or ask an administrator to grant this one")
}

// checkDNSGrants keeps every zone out of the domains of other tenants, and within a grant that it once had.
func checkDNSGrants(tx *Tx, c change) *api.Error {
	before, after := sides[api.Tenant](c)
	var had, has []string
	if before != nil {
		had = before.DNSDomains
	}
	if after != nil {
		has = after.DNSDomains
	}
	for _, domain := range slices.Concat(had, has) {
		if slices.Contains(had, domain) && slices.Contains(has, domain) {
			continue
		}
		for other := range Tenants.By(tx, "dns_domain", domain) {
			if other != after && slices.Contains(has, domain) {
				return api.Errorf(api.CodeConflict, "%s is granted to tenant %s", domain, other.Name).At("dns_domains").
					Do("grant a subdomain, or remove the other grant first").Naming(api.KindTenant, other.Name)
			}
		}
		for z := range dnsZonesWithin(tx, domain) {
			if DNSDomainHolder(tx, z.Domain) != z.Tenant {
				return api.Errorf(api.CodeConflict, "would take %s from tenant %s, which hosts it as dns_zone %s", z.Domain, z.Tenant, z.Name).
					At("dns_domains").Do("delete that zone first, or grant %s to tenant %s", z.Domain, z.Tenant).
					Naming(api.KindDNSZone, keyOf(&z.Meta))
			}
		}
	}
	return nil
}
