package update

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// recordsMax bounds the prerequisites and updates of one message.
const recordsMax = 2000

// refusal is a response code other than NOERROR, with its reason.
type refusal struct {
	rcode  int
	reason string
}

func refuse(rcode int, format string, args ...any) *refusal {
	return &refusal{rcode, api.CleanText(fmt.Sprintf(format, args...), api.TextLengthMax)}
}

type setKey struct{ host, recordType string }

// recordSet maps the canonical form of each value to its stored spelling.
type recordSet struct {
	ttl    uint32
	values map[string]string
}

// hostSets has the sets of a host by their types. No set is empty.
type hostSets map[string]recordSet

// draft holds the hosts that one message names.
type draft struct {
	view      *fsm.View
	zone      *api.DNSZone
	generated map[string]hostSets
	before    map[string]hostSets // the stored sets
	after     map[string]hostSets
	unwanted  []setKey // generated sets from which the message deletes
}

// evaluate runs RFC 2136, sections 3.2 to 3.4, and returns the sets that change.
func evaluate(view *fsm.View, z *api.DNSZone, key *api.TSIGKey, message *dns.Msg) ([]fsm.DNSSetChange, *refusal) {
	if len(key.Update) == 0 {
		return nil, refuse(dns.RcodeRefused, "the key has no update list")
	}
	d := &draft{view: view, zone: z, generated: map[string]hostSets{}, before: map[string]hostSets{}, after: map[string]hostSets{}}
	if refused := d.load(slices.Concat(message.Answer, message.Ns)); refused != nil {
		return nil, refused
	}
	if refused := d.checkPrerequisites(message.Answer); refused != nil {
		return nil, refused
	}
	for _, rr := range message.Ns {
		if refused := d.checkUpdate(key, rr); refused != nil {
			return nil, refused
		}
		if refused := d.apply(rr); refused != nil {
			return nil, refused
		}
	}
	return d.changes()
}

func (d *draft) keyOf(rr dns.RR) setKey {
	host, _ := api.DNSHost(dnstext.Name(rr.Header().Name), d.zone.Domain)
	return setKey{host, dnstext.Type(rr.Header().Rrtype)}
}

func (d *draft) load(records []dns.RR) *refusal {
	if len(records) > recordsMax {
		return refuse(dns.RcodeRefused, "the message has more than %d records", recordsMax)
	}
	for _, rr := range records {
		name := dnstext.Name(rr.Header().Name)
		if fsm.EnclosingDNSZone(d.view, name) != d.zone {
			return refuse(dns.RcodeNotZone, "%s is outside the zone", name)
		}
		host := d.keyOf(rr).host
		d.generated[host] = hostSets{}
		d.before[host] = hostSets{}
		d.after[host] = hostSets{}
	}
	for _, set := range fsm.DNSContentOf(d.view, d.zone).Sets {
		switch {
		case d.before[set.Host] == nil:
		case set.Kind == api.KindDNSRecord:
			d.before[set.Host][set.Type] = d.parse(set)
			d.after[set.Host][set.Type] = d.parse(set)
		default:
			d.generated[set.Host][set.Type] = d.parse(set)
		}
	}
	return nil
}

func (d *draft) parse(set api.DNSSet) recordSet {
	parsed := recordSet{set.TTL, map[string]string{}}
	for _, text := range set.Values {
		canonical := text
		if rr, err := dnstext.ParseValue(d.zone.Domain, set.Type, text); err == nil {
			canonical = dnstext.Value(rr)
		}
		parsed.values[canonical] = text
	}
	return parsed
}

// valueOf parses the text of a record again, because the wire parser accepts truncated data.
func (d *draft) valueOf(rr dns.RR) (string, *refusal) {
	at := d.keyOf(rr)
	if rr.Header().Rdlength == 0 || isMetaType(rr.Header().Rrtype) {
		return "", refuse(dns.RcodeFormatError, "%s %s has no record data", at.host, at.recordType)
	}
	parsed, err := dnstext.ParseValue(d.zone.Domain, at.recordType, dnstext.ReceivedValue(rr))
	if err != nil {
		return "", refuse(dns.RcodeFormatError, "%s %s: %v", at.host, at.recordType, err)
	}
	return dnstext.Value(parsed), nil
}

// isMetaType follows RFC 6895, section 3.1.
func isMetaType(code uint16) bool {
	return code == dns.TypeNone || code == dns.TypeOPT || code >= 128 && code <= dns.TypeANY
}

func (d *draft) served(at setKey) map[string]string {
	if set, stored := d.before[at.host][at.recordType]; stored {
		return set.values
	}
	return d.generated[at.host][at.recordType].values
}

func (d *draft) checkPrerequisites(records []dns.RR) *refusal {
	expected := map[setKey]map[string]bool{}
	for _, rr := range records {
		if rr.Header().Ttl != 0 {
			return refuse(dns.RcodeFormatError, "a prerequisite has a TTL")
		}
		if rr.Header().Class != dns.ClassINET {
			if refused := d.checkExistence(rr); refused != nil {
				return refused
			}
			continue
		}
		value, refused := d.valueOf(rr)
		if refused != nil {
			return refused
		}
		at := d.keyOf(rr)
		if expected[at] == nil {
			expected[at] = map[string]bool{}
		}
		expected[at][value] = true
	}
	for at, values := range expected {
		if !sameKeys(values, d.served(at)) {
			return refuse(dns.RcodeNXRrset, "%s %s has other values", at.host, at.recordType)
		}
	}
	return nil
}

func sameKeys[A, B any](a map[string]A, b map[string]B) bool {
	return maps.EqualFunc(a, b, func(A, B) bool { return true })
}

func (d *draft) checkExistence(rr dns.RR) *refusal {
	header := rr.Header()
	at := d.keyOf(rr)
	exists := len(d.served(at)) > 0
	ifMissing := dns.RcodeNXRrset
	ifPresent := dns.RcodeYXRrset
	if header.Rrtype == dns.TypeANY {
		exists = len(d.before[at.host])+len(d.generated[at.host]) > 0
		ifMissing = dns.RcodeNameError
		ifPresent = dns.RcodeYXDomain
	}
	switch {
	case header.Rdlength != 0 || header.Class != dns.ClassANY && header.Class != dns.ClassNONE:
		return refuse(dns.RcodeFormatError, "a prerequisite for %s is malformed", at.host)
	case header.Class == dns.ClassANY && !exists:
		return refuse(ifMissing, "%s does not have the required records", at.host)
	case header.Class == dns.ClassNONE && exists:
		return refuse(ifPresent, "%s already has records", at.host)
	}
	return nil
}

func (d *draft) checkUpdate(key *api.TSIGKey, rr dns.RR) *refusal {
	header := rr.Header()
	host := d.keyOf(rr).host
	deletesValue := header.Class == dns.ClassNONE && header.Ttl == 0
	deletesSets := header.Class == dns.ClassANY && header.Ttl == 0 && header.Rdlength == 0 &&
		(header.Rrtype == dns.TypeANY || !isMetaType(header.Rrtype))
	if header.Class != dns.ClassINET && !deletesValue && !deletesSets {
		return refuse(dns.RcodeFormatError, "an update of %s is malformed", host)
	}
	if !key.MayUpdate(host) {
		return refuse(dns.RcodeRefused, "%s is not in the key's update list", host)
	}
	return nil
}

func (d *draft) apply(rr dns.RR) *refusal {
	at := d.keyOf(rr)
	if rr.Header().Class == dns.ClassANY {
		d.deleteSets(at, rr.Header().Rrtype == dns.TypeANY)
		return nil
	}
	value, refused := d.valueOf(rr)
	if refused != nil {
		return refused
	}
	if rr.Header().Class == dns.ClassINET {
		d.add(at, value, rr.Header().Ttl)
	} else {
		d.deleteValue(at, value)
	}
	return nil
}

func (d *draft) deleteSets(at setKey, allTypes bool) {
	if allTypes {
		clear(d.after[at.host])
	}
	delete(d.after[at.host], at.recordType)
	if at.host == api.DNSApex { // section 3.4.2.3 keeps the zone's own records without an error
		return
	}
	for recordType := range d.generated[at.host] {
		if allTypes || recordType == at.recordType {
			d.unwanted = append(d.unwanted, setKey{at.host, recordType})
		}
	}
}

func (d *draft) deleteValue(at setKey, value string) {
	values := d.after[at.host][at.recordType].values
	delete(values, value)
	if len(values) == 0 {
		delete(d.after[at.host], at.recordType)
	}
	if _, found := d.generated[at.host][at.recordType].values[value]; found {
		d.unwanted = append(d.unwanted, at)
	}
}

func (d *draft) add(at setKey, value string, ttl uint32) {
	sets := d.after[at.host]
	for other := range sets {
		if (other == "CNAME") != (at.recordType == "CNAME") {
			return // section 3.4.2.2 ignores a record that would put a CNAME beside other data
		}
	}
	if ttl > math.MaxInt32 { // RFC 2181, section 8
		ttl = 0
	}
	values := sets[at.recordType].values
	if values == nil || at.recordType == "CNAME" || at.recordType == "DNAME" {
		values = map[string]string{}
	}
	values[value] = cmp.Or(values[value], value)
	sets[at.recordType] = recordSet{ttl, values}
}

// overridden reports whether a stored set takes the place of a generated one.
func (d *draft) overridden(at setKey) bool {
	types := []string{at.recordType, "CNAME", "NS"}
	if at.recordType == "A" || at.recordType == "AAAA" {
		types = append(types, "A", "AAAA")
	}
	return slices.ContainsFunc(types, func(recordType string) bool { return d.after[at.host][recordType].values != nil })
}

func (d *draft) changes() (changes []fsm.DNSSetChange, _ *refusal) {
	for _, at := range d.unwanted {
		if !d.overridden(at) {
			return nil, refuse(dns.RcodeRefused, "%s %s is an automatic record, and cannot be deleted", at.host, at.recordType)
		}
	}
	for host, after := range d.after {
		for recordType := range d.before[host] {
			if _, kept := after[recordType]; !kept {
				changes = append(changes, fsm.DNSSetChange{Host: host, Type: recordType})
			}
		}
		for recordType, set := range after {
			if before := d.before[host][recordType]; before.ttl != set.ttl || !sameKeys(before.values, set.values) {
				changes = append(changes, d.replacement(setKey{host, recordType}, set))
			}
		}
	}
	slices.SortFunc(changes, func(a, b fsm.DNSSetChange) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Type, b.Type))
	})
	return changes, nil
}

func (d *draft) replacement(at setKey, set recordSet) fsm.DNSSetChange {
	change := fsm.DNSSetChange{Host: at.host, Type: at.recordType, Values: slices.Sorted(maps.Values(set.values)),
		TTL: new(time.Duration(set.ttl) * time.Second)}
	if stored := fsm.DNSRecordAt(d.view, d.zone, at.host, at.recordType); stored != nil && d.before[at.host][at.recordType].ttl == set.ttl {
		change.TTL = stored.TTL // it may follow the zone's TTL
	}
	return change
}
