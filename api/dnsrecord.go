package api

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// KindDNSRecord is the kind of DNSRecord.
const KindDNSRecord = "dns_record"

// Limits of records. Each value of a set counts as one record.
const (
	DNSRecordSetsMax    = 1_000_000
	DNSRecordsTenantMax = 200_000
	DNSValuesMax        = 200      // in one set
	DNSValuesBytesMax   = 32 << 10 // of all values of a set
)

var dnsRecordKind = describe[DNSRecord](
	Kind{Name: KindDNSRecord, Plural: "dns_records", UserEdits: true, TenantScope: true, Access: AccessWorkload, Since: 3})

// DNSRecord is a record set: all records of one host and type in a zone.
type DNSRecord struct {
	Meta
	Zone string `json:"zone" refers:"dns_zone"` // name of the dns_zone
	Host string `json:"host"`                   // name relative to the zone, e.g. www or *.dev; @ is the domain itself
	Type string `json:"type"`                   // e.g. A, AAAA, CAA, CNAME, MX, NS, PTR, SRV or TXT
	// record data as in a zone file, e.g. "10 mail.example.com."; a name without a final dot is relative to the zone
	Values      []string       `json:"values"`
	TTL         *time.Duration `json:"ttl_ns,omitzero"` // default: the zone's TTL
	Description string         `json:"description,omitzero"`
}

// DNSRecordTypes lists the types that have a name. Types without one are written as TYPE65280 (RFC 3597).
func DNSRecordTypes() []string {
	return []string{"A", "AAAA", "AFSDB", "APL", "CAA", "CERT", "CNAME", "CSYNC", "DHCID", "DNAME", "DS", "EUI48", "EUI64", "HINFO", "HTTPS",
		"IPSECKEY", "KEY", "KX", "LOC", "MX", "NAPTR", "NS", "OPENPGPKEY", "PTR", "RP", "SMIMEA", "SPF", "SRV", "SSHFP", "SVCB", "TLSA", "TXT",
		"URI"}
}

// Validate implements Object. The syntax of the values is checked before an entry is proposed, by api/input.
func (r *DNSRecord) Validate() error {
	var p problems
	r.check(&p, true)
	checkDescription(&p, r.Description)
	if strings.Contains(r.Zone, ".") {
		_ = p.add("zone", "%.80q is a domain", r.Zone).Allow("the name of a dns_zone").Do("see debvisor dns zone list")
	} else {
		p.addErr(CheckName("zone", r.Zone))
	}
	checkDNSHost(&p, "host", r.Host)
	r.checkType(&p)
	if r.TTL != nil {
		checkSpan(&p, "ttl_ns", *r.TTL, 0, DNSTTLMax)
	}
	r.checkValues(&p)
	return p.err()
}

func (r *DNSRecord) checkType(p *problems) {
	apex := r.Host == DNSApex
	wildcard := r.Host == "*" || strings.HasPrefix(r.Host, "*.")
	switch {
	case r.Type == "SOA":
		_ = p.add("type", "the SOA record is generated").Do("use the zone's soa block")
	case slices.Contains([]string{"DNSKEY", "CDS", "CDNSKEY", "RRSIG", "NSEC", "NSEC3", "NSEC3PARAM"}, r.Type):
		_ = p.add("type", "DNSSEC records such as %s are generated", r.Type).Do("set dnssec = true on the zone")
	case r.Type == "NS" && apex:
		_ = p.add("host", "the NS records of the domain itself are generated").Do("set the zone's nameservers")
	case r.Type == "CNAME" && apex:
		_ = p.add("host", "the domain itself cannot be a CNAME, because it has SOA and NS records").Do("use A and AAAA records")
	case r.Type == "DS" && apex:
		_ = p.add("host", "the DS record of the domain belongs in its parent zone").Do("enter it at the registrar")
	case wildcard && (r.Type == "NS" || r.Type == "DS" || r.Type == "DNAME"):
		_ = p.add("host", "a wildcard cannot have %s records (RFC 4592)", r.Type).Allow("a host without *")
	case !slices.Contains(DNSRecordTypes(), r.Type) && !isUnnamedDNSType(r.Type):
		_ = p.add("type", "is %.32q", r.Type).Allow("%s, or an unnamed type such as TYPE65280", strings.Join(DNSRecordTypes(), ", "))
	}
}

// isUnnamedDNSType accepts the ranges that contain no named type and no meta type, so that a type has one spelling.
func isUnnamedDNSType(text string) bool {
	n, _ := strconv.Atoi(strings.TrimPrefix(text, "TYPE"))
	return text == "TYPE"+strconv.Itoa(n) && (n >= 66 && n <= 98 || n >= 258 && n <= 65534)
}

func (r *DNSRecord) checkValues(p *problems) {
	size := 0
	for _, value := range r.Values {
		size += len(value)
	}
	switch {
	case len(r.Values) == 0 || slices.Contains(r.Values, ""):
		_ = p.add("values", "needs at least one value, and none may be empty").Allow("record data, e.g. 192.0.2.10")
	case size > DNSValuesBytesMax:
		_ = p.add("values", "has %d bytes", size).Allow("at most %d", DNSValuesBytesMax)
	case len(r.Values) > 1 && (r.Type == "CNAME" || r.Type == "DNAME"):
		_ = p.add("values", "has %d targets", len(r.Values)).Allow("one for a %s", r.Type)
	default:
		checkDistinct(p, "values", r.Values, DNSValuesMax, func(value string) { checkText(p, "values", value, DNSValuesBytesMax) })
	}
}

// DNSContent is everything that a zone serves, except signatures and NSEC records. One serial has the same content on every node.
type DNSContent struct {
	Domain string   `json:"domain"`
	Serial uint32   `json:"serial"`
	Sets   []DNSSet `json:"sets"`            // the first is the SOA; no two have the same host and type
	Hidden []DNSSet `json:"hidden,omitzero"` // stored sets that are not served, because a hosted subzone has their names
}

// DNSSet is a stored or generated record set.
type DNSSet struct {
	Host   string   `json:"host"`
	Type   string   `json:"type"`
	TTL    uint32   `json:"ttl"` // in seconds
	Values []string `json:"values"`
	Kind   string   `json:"kind"`          // kind of the object that it comes from: dns_record, dns_zone, vm or forward
	Name   string   `json:"name,omitzero"` // name of that object; empty for a subzone of another tenant
}
