package zone

import (
	"bytes"
	"slices"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// Limits of one answer.
const (
	AliasesMax = 5  // CNAME and DNAME records that are followed; the resolver continues a longer chain
	targetsMax = 32 // names whose optional addresses are added
)

// Responder answers queries from tables. It keeps its buffers between queries, and is not safe for concurrent use.
type Responder struct {
	table  *Table
	out    *wire.Writer
	dnssec bool

	aliases []*set   // in the answer section
	proofs  []*set   // NSEC sets for the authority section
	targets [][]byte // names in the additional section

	key         [keyBytesMax]byte
	wildcard    [keyBytesMax + len(keyWildcard)]byte
	owner       [wire.NameBytesMax]byte
	synthesized [AliasesMax][wire.NameBytesMax]byte
	signature   []byte
}

// match is where the search for a name ends (RFC 1034, section 4.3.2).
type match struct {
	sets   node
	key    []byte // of the name, or of the wildcard that would stand for it
	exists bool
	cut    *set // the NS set at or above the name, or the DNAME set above it
	exact  bool // the search reached the name itself
}

// Answer adds the records and flags for a query to a started response, and returns the response code. The name must be within
// the zone. No other zone is consulted, because it might belong to another tenant.
func (r *Responder) Answer(t *Table, request *wire.Request, out *wire.Writer) (rcode int) {
	defer r.release()
	r.table = t
	r.out = out
	r.dnssec = request.DNSSEC && len(t.signers) > 0
	rcode, last := r.resolve(request.Name, request.Type)
	for _, nsec := range r.proofs {
		r.write(wire.Authority, r.ownerOf(nsec), nsec, nsec.ttl)
	}
	if last != nil {
		r.addAddresses(last)
	}
	if out.Full() {
		out.Truncate()
	}
	return rcode
}

// release drops all references to the table, so that an idle Responder does not keep a replaced one in memory.
func (r *Responder) release() {
	r.table = nil
	r.aliases = slices.Delete(r.aliases, 0, len(r.aliases))
	r.proofs = slices.Delete(r.proofs, 0, len(r.proofs))
	r.targets = slices.Delete(r.targets, 0, len(r.targets))
}

// resolve follows aliases within the zone. It returns the set whose targets may need addresses.
func (r *Responder) resolve(name []byte, recordType uint16) (rcode int, last *set) {
	t := r.table
	for step := 0; wire.Within(name, t.apex); step++ {
		key := t.appendKey(r.key[:0], name)
		m := r.search(key)
		if m.cut != nil && m.cut.recordType == dns.TypeNS && (!m.exact || recordType != dns.TypeDS) {
			r.refer(m)
			return dns.RcodeSuccess, m.cut
		}
		r.out.SetFlags(wire.FlagAA)
		alias := m.alias(recordType)
		if alias != nil && (step == AliasesMax || alias.recordType == dns.TypeCNAME && slices.Contains(r.aliases, alias)) {
			break
		}
		if !m.exact && m.cut == nil {
			r.prove(key)
		}
		if alias == nil {
			return r.conclude(name, recordType, m)
		}
		name = r.follow(name, alias, step)
		if name == nil {
			return dns.RcodeYXDomain, nil
		}
		if recordType == dns.TypeCNAME {
			break
		}
	}
	return dns.RcodeSuccess, nil
}

func (r *Responder) search(key []byte) match {
	sets, _ := r.table.find(nil)
	for depth := 0; depth < len(key); {
		if dname := sets.get(dns.TypeDNAME); dname != nil {
			return match{cut: dname}
		}
		next := depth + bytes.IndexByte(key[depth:], keySeparator) + 1
		below, exists := r.table.find(key[:next])
		if !exists {
			wildcard := r.wildcardBelow(key[:depth])
			sets, exists = r.table.find(wildcard)
			return match{sets: sets, key: wildcard, exists: exists}
		}
		if ns := below.get(dns.TypeNS); ns != nil {
			return match{sets: below, key: key[:next], exists: true, cut: ns, exact: next == len(key)}
		}
		sets = below
		depth = next
	}
	return match{sets: sets, key: key, exists: true, exact: true}
}

func (r *Responder) wildcardBelow(key []byte) []byte {
	return append(append(r.wildcard[:0], key...), keyWildcard...)
}

// alias returns the CNAME or DNAME set that redirects a query, or nil.
func (m *match) alias(recordType uint16) *set {
	if m.cut != nil && m.cut.recordType == dns.TypeDNAME {
		return m.cut
	}
	switch recordType {
	case dns.TypeCNAME, dns.TypeNSEC, dns.TypeRRSIG, dns.TypeANY:
		return nil
	}
	return m.sets.get(dns.TypeCNAME)
}

// follow writes an alias and returns its target. That is nil if a DNAME makes it too long (RFC 6672, section 2.2).
func (r *Responder) follow(name []byte, alias *set, step int) []byte {
	target := r.table.first(alias)
	repeated := slices.Contains(r.aliases, alias)
	r.aliases = append(r.aliases, alias)
	if alias.recordType == dns.TypeCNAME {
		r.write(wire.Answer, name, alias, alias.ttl)
		return target
	}
	owner := r.ownerOf(alias)
	if !repeated {
		r.write(wire.Answer, owner, alias, alias.ttl)
	}
	prefix := name[:len(name)-len(owner)]
	if len(prefix)+len(target) > wire.NameBytesMax {
		return nil
	}
	target = append(append(r.synthesized[step][:0], prefix...), target...)
	r.out.Record(wire.Answer, name, dns.TypeCNAME, alias.ttl, target)
	return target
}

// conclude writes the requested set or its denial. ANY and RRSIG are answered from a single set (RFC 8482).
func (r *Responder) conclude(name []byte, recordType uint16, m match) (rcode int, last *set) {
	s := m.sets.get(recordType)
	if recordType == dns.TypeANY {
		s = m.sets.representative()
	} else if recordType == dns.TypeRRSIG && len(m.sets) > 0 {
		s = &m.sets[0]
	}
	switch {
	case s != nil && recordType != dns.TypeRRSIG:
		r.write(wire.Answer, name, s, s.ttl)
		return dns.RcodeSuccess, s
	case s != nil && s.signed:
		r.writeSignatures(wire.Answer, name, s, s.ttl)
		return dns.RcodeSuccess, nil
	}
	t := r.table
	r.write(wire.Authority, t.apex, t.soa, min(t.soa.ttl, soaNumber(t.data(t.soa), soaMinimum)))
	r.prove(m.key)
	if !m.exists {
		return dns.RcodeNameError, nil
	}
	return dns.RcodeSuccess, nil
}

func (n node) representative() *set {
	for i := range n {
		if n[i].recordType != dns.TypeNSEC {
			return &n[i]
		}
	}
	return nil
}

func (r *Responder) refer(m match) {
	owner := r.ownerOf(m.cut)
	r.write(wire.Authority, owner, m.cut, m.cut.ttl)
	if ds := m.sets.get(dns.TypeDS); ds == nil {
		r.prove(m.key)
	} else if r.dnssec {
		r.write(wire.Authority, owner, ds, ds.ttl)
	}
}

func (r *Responder) prove(key []byte) {
	if !r.dnssec {
		return
	}
	if nsec := r.table.nsecFor(key); !slices.Contains(r.proofs, nsec) {
		r.proofs = append(r.proofs, nsec)
	}
}

func (r *Responder) ownerOf(s *set) []byte { return r.table.appendName(r.owner[:0], r.table.key(s)) }

func (r *Responder) write(section wire.Section, owner []byte, s *set, ttl uint32) {
	for rest := r.table.data(s); len(rest) > 0 && !r.out.Full(); {
		data, next, _ := wire.CutField(rest)
		r.out.Record(section, owner, s.recordType, ttl, data)
		rest = next
	}
	if r.dnssec {
		r.writeSignatures(section, owner, s, ttl)
	}
}

func (r *Responder) writeSignatures(section wire.Section, owner []byte, s *set, ttl uint32) {
	for k := range r.table.signatureCount(s) {
		r.signature = r.table.appendRRSIG(r.signature[:0], s, k)
		r.out.Record(section, owner, dns.TypeRRSIG, ttl, r.signature)
	}
}
