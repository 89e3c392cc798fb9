package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// DNSContentOf derives the records of a zone. Whenever its result changes, followDNS raises the serial, so a change to either
// function needs a cluster version. The values are shared with the rows, and must not be written into.
func DNSContentOf(r Reader, z *api.DNSZone) *api.DNSContent {
	state := DNSStates.Get(r, z.Domain)
	content := &api.DNSContent{Domain: z.Domain, Serial: state.Serial, Sets: apexSets(r, z, state)}
	inSubzone := subzoneHosts(r, z)
	for record := range DNSRecordsOf(r, z) {
		if inSubzone(record.Host) {
			content.Hidden = append(content.Hidden, storedSet(z, record))
		} else {
			content.Sets = append(content.Sets, storedSet(z, record))
		}
	}
	content.Sets = append(content.Sets, AutomaticDNSSets(r, z)...)
	for _, child := range ChildDNSZones(r, z) {
		if DelegatingDNSZone(r, child) != nil {
			content.Sets = append(content.Sets, delegationSets(r, z, child)...)
		}
	}
	return content
}

// DelegatingDNSZone returns the hosted parent that has the NS and DS records of a zone. It is nil if there is no hosted parent, or
// if that delegates a name in between to other servers.
func DelegatingDNSZone(r Reader, z *api.DNSZone) *api.DNSZone {
	parent := ParentDNSZone(r, z.Domain)
	if parent == nil {
		return nil
	}
	if host, _ := api.DNSHost(z.Domain, parent.Domain); DNSRecordAbove(r, parent, host, "NS", "DNAME") != nil {
		return nil
	}
	return parent
}

// subzoneHosts returns a test for the hosts of z that a hosted subzone answers for.
func subzoneHosts(r Reader, z *api.DNSZone) func(host string) bool {
	cuts := map[string]bool{}
	for _, child := range ChildDNSZones(r, z) {
		host, _ := api.DNSHost(child.Domain, z.Domain)
		cuts[host] = true
	}
	return func(host string) bool {
		for host != "" && !cuts[host] {
			_, host, _ = strings.Cut(host, ".")
		}
		return host != ""
	}
}

func dnsSeconds(d time.Duration) uint32 { return uint32(d / time.Second) }

func storedSet(z *api.DNSZone, record *api.DNSRecord) api.DNSSet {
	ttl := z.DefaultTTL()
	if record.TTL != nil {
		ttl = *record.TTL
	}
	return api.DNSSet{Host: record.Host, Type: record.Type, TTL: dnsSeconds(ttl), Values: record.Values,
		Kind: api.KindDNSRecord, Name: record.Name}
}

func absoluteNames(names []string) (absolute []string) {
	for _, name := range names {
		absolute = append(absolute, name+".")
	}
	return absolute
}

func apexSets(r Reader, z *api.DNSZone, state *api.DNSState) (sets []api.DNSSet) {
	add := func(recordType string, ttl time.Duration, values ...string) {
		sets = append(sets, api.DNSSet{Host: api.DNSApex, Type: recordType, TTL: dnsSeconds(ttl), Values: values,
			Kind: api.KindDNSZone, Name: z.Name})
	}
	servers := DNSNameservers(r, z)
	soa := z.SOASettings()
	mailbox, domain, _ := strings.Cut(soa.Contact, "@")
	contact := strings.TrimSuffix(strings.ReplaceAll(mailbox, ".", `\.`)+"."+domain, ".")
	add("SOA", soa.TTL, fmt.Sprintf("%s. %s. %d %d %d %d %d", cmp.Or(soa.Primary, servers[0]), contact, state.Serial,
		dnsSeconds(soa.Refresh), dnsSeconds(soa.Retry), dnsSeconds(soa.Expire), dnsSeconds(soa.NegativeTTL)))
	add("NS", cmp.Or(z.NameserverTTL, z.DefaultTTL()), absoluteNames(servers)...)
	if len(state.Keys) == 0 {
		return sets
	}
	var keys []string
	for i := range state.Keys {
		keys = append(keys, state.Keys[i].DNSKEY())
	}
	add("DNSKEY", z.DefaultTTL(), keys...)
	if !z.DNSSEC { // ask the parent to delete the DS records (RFC 8078)
		add("CDS", z.DefaultTTL(), "0 0 0 00")
		add("CDNSKEY", z.DefaultTTL(), "0 3 0 AA==")
	} else if state.DSReady {
		add("CDS", z.DefaultTTL(), wantedDS(z, state)...)
		add("CDNSKEY", z.DefaultTTL(), keys...)
	}
	return sets
}

// wantedDS lists the DS records that the parent should have. During a rotation that is both, which is safe whatever is cached.
func wantedDS(z *api.DNSZone, state *api.DNSState) (values []string) {
	if !z.DNSSEC || !state.DSReady {
		return nil
	}
	for i := range state.Keys {
		values = append(values, state.Keys[i].DS(z.Domain))
	}
	return values
}

// delegationSets has the NS, DS and glue records of a hosted subzone.
func delegationSets(r Reader, parent, child *api.DNSZone) (sets []api.DNSSet) {
	add := func(name, recordType string, values []string) {
		set := api.DNSSet{Type: recordType, TTL: dnsSeconds(parent.DefaultTTL()), Values: values, Kind: api.KindDNSZone}
		set.Host, _ = api.DNSHost(name, parent.Domain)
		if child.Tenant == parent.Tenant {
			set.Name = child.Name
		}
		if len(values) > 0 {
			sets = append(sets, set)
		}
	}
	servers := DNSNameservers(r, child)
	add(child.Domain, "NS", absoluteNames(servers))
	add(child.Domain, "DS", wantedDS(child, DNSStates.Get(r, child.Domain)))
	for _, server := range servers {
		if host, within := api.DNSHost(server, child.Domain); within {
			for _, glue := range DNSAddressesAt(r, child, host) {
				add(server, glue.Type, glue.Values)
			}
		}
	}
	return sets
}

// DNSAddressesAt lists the stored or automatic A and AAAA sets of a host.
func DNSAddressesAt(r Reader, z *api.DNSZone, host string) (sets []api.DNSSet) {
	for _, recordType := range []string{"A", "AAAA"} {
		if record := DNSRecordAt(r, z, host, recordType); record != nil {
			sets = append(sets, storedSet(z, record))
		}
	}
	if len(sets) > 0 {
		return sets
	}
	return slices.DeleteFunc(addressSets(r, z), func(s api.DNSSet) bool { return s.Host != host })
}
