// Package zone compiles the content of a DNS zone into an immutable table, signs it, and answers queries from it.
//
// A table is a sorted index into one byte slice of record data in wire format. It has no pointer for each record, so large zones
// add no work for the garbage collector. Equal content, keys and signing time give equal records on every node.
package zone

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"hash/maphash"
	"iter"
	"sort"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// Table is a compiled zone. It is safe for concurrent use.
type Table struct {
	domain   string
	apex     []byte
	sets     []set  // sorted by key, then type
	packed   []byte // for each set: its key, its records, and its signatures
	soa      *set
	chain    []uint32 // indexes of the NSEC sets
	signers  []signer // sorted by tag; none: the zone is unsigned
	signedAt int64    // Unix seconds
	seed     maphash.Seed
	problems []string
}

// set is a record set. Its records are in canonical form and order, each after its length.
type set struct {
	source     uint64 // hash of its host, type and values as text
	offset     uint32
	ttl        uint32
	keyBytes   uint16
	dataBytes  uint16
	recordType uint16
	signed     bool
}

// node is all sets of one name.
type node []set

// Record is a record of class IN in wire format.
type Record struct {
	Owner []byte
	Type  uint16
	TTL   uint32
	Data  []byte
}

// Positions of the numbers in an SOA record.
const (
	soaSerial  = 0
	soaExpire  = 3
	soaMinimum = 4
)

// Domain is the zone's domain, without a final dot.
func (t *Table) Domain() string { return t.domain }

// Serial is the serial of the SOA record.
func (t *Table) Serial() uint32 { return soaNumber(t.data(t.soa), soaSerial) }

// Expire is how long the SOA record lets a copy of the zone be served without contact to its source.
func (t *Table) Expire() time.Duration {
	return time.Duration(soaNumber(t.data(t.soa), soaExpire)) * time.Second
}

// SignaturesExpire is the end of the signatures' validity. It is zero for an unsigned zone.
func (t *Table) SignaturesExpire() time.Time {
	if len(t.signers) == 0 {
		return time.Time{}
	}
	return time.Unix(t.signedAt, 0).UTC().Add(api.DNSSignatureLife)
}

// Problems describes the first ProblemsMax sets that Compile skipped. A decoded table has none.
func (t *Table) Problems() []string { return t.problems }

// SOA returns the SOA record, which must not be modified.
func (t *Table) SOA() Record {
	return Record{Owner: t.apex, Type: dns.TypeSOA, TTL: t.soa.ttl, Data: t.first(t.soa)}
}

// Records yields every record once, starting with the SOA record. The bytes of a record are valid until the next one.
func (t *Table) Records() iter.Seq[Record] {
	return func(yield func(Record) bool) {
		if !yield(t.SOA()) {
			return
		}
		for record := range t.records(t.sets) {
			if record.Type != dns.TypeSOA && !yield(record) {
				return
			}
		}
	}
}

// All is Records in parsed form.
func (t *Table) All() iter.Seq[dns.RR] {
	return func(yield func(dns.RR) bool) {
		for record := range t.Records() {
			if !yield(record.parse()) {
				return
			}
		}
	}
}

// Lookup returns the records of exactly this host, including DNSSEC records. It follows no wildcard, alias or delegation.
func (t *Table) Lookup(host string) (records []dns.RR) {
	name, err := wire.Name(api.DNSName(host, t.domain))
	if err != nil || !wire.Within(name, t.apex) {
		return nil
	}
	sets, _ := t.find(t.appendKey(nil, name))
	for record := range t.records(sets) {
		records = append(records, record.parse())
	}
	return records
}

func (t *Table) records(sets []set) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		var owner, signature, data []byte
		for i := range sets {
			s := &sets[i]
			owner = t.appendName(owner[:0], t.key(s))
			for rest := t.data(s); len(rest) > 0; {
				data, rest, _ = wire.CutField(rest)
				if !yield(Record{Owner: owner, Type: s.recordType, TTL: s.ttl, Data: data}) {
					return
				}
			}
			for k := range t.signatureCount(s) {
				signature = t.appendRRSIG(signature[:0], s, k)
				if !yield(Record{Owner: owner, Type: dns.TypeRRSIG, TTL: s.ttl, Data: signature}) {
					return
				}
			}
		}
	}
}

func (r Record) parse() dns.RR {
	name, _, _ := dns.UnpackDomainName(r.Owner, 0) // a table has only valid names
	header := dns.RR_Header{Name: name, Rrtype: r.Type, Class: dns.ClassINET, Ttl: r.TTL, Rdlength: uint16(len(r.Data))}
	rr, _, err := dns.UnpackRRWithHeader(header, r.Data, 0)
	if err != nil {
		return &dns.RFC3597{Hdr: header, Rdata: hex.EncodeToString(r.Data)}
	}
	return rr
}

func (t *Table) key(s *set) []byte { return t.packed[s.offset:][:s.keyBytes] }

func (t *Table) data(s *set) []byte { return t.packed[s.offset+uint32(s.keyBytes):][:s.dataBytes] }

// first returns the data of a set's first record.
func (t *Table) first(s *set) []byte {
	data, _, _ := wire.CutField(t.data(s))
	return data
}

// position returns the index of the first set at or after a name.
func (t *Table) position(key []byte) int {
	if len(key) == 0 {
		return 0
	}
	return sort.Search(len(t.sets), func(i int) bool { return bytes.Compare(t.key(&t.sets[i]), key) >= 0 })
}

// find returns the sets of a name. An empty non-terminal exists, and has none.
func (t *Table) find(key []byte) (sets node, exists bool) {
	start := t.position(key)
	end := start
	for end < len(t.sets) && bytes.Equal(t.key(&t.sets[end]), key) {
		end++
	}
	return t.sets[start:end], start < len(t.sets) && bytes.HasPrefix(t.key(&t.sets[start]), key)
}

// nsecFor returns the NSEC set of a signed zone that matches or covers a name.
func (t *Table) nsecFor(key []byte) *set {
	after := sort.Search(len(t.chain), func(i int) bool { return bytes.Compare(t.key(&t.sets[t.chain[i]]), key) > 0 })
	return &t.sets[t.chain[after-1]]
}

func (n node) get(recordType uint16) *set {
	for i := range n {
		if n[i].recordType == recordType {
			return &n[i]
		}
	}
	return nil
}

func soaNumber(data []byte, position int) uint32 {
	return binary.BigEndian.Uint32(data[len(data)-wire.SOANumbersBytes+4*position:])
}
