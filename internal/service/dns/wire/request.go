package wire

import (
	"encoding/binary"
	"slices"

	"github.com/miekg/dns"
)

// Flags in the header.
const (
	FlagQR     = 1 << 15
	FlagAA     = 1 << 10
	FlagTC     = 1 << 9
	FlagRD     = 1 << 8
	FlagRA     = 1 << 7
	opcodeMask = 0xf << 11
)

// FlagDO asks for DNSSEC records. It is in the TTL field of the OPT record.
const FlagDO = 1 << 15

// SOANumbersBytes is the size of the serial and the four timers at the end of an SOA record.
const SOANumbersBytes = 20

// Request is a parsed request. It refers to its message, can be reused, and must not be copied.
type Request struct {
	Message     []byte
	Question    []byte // the whole section, as it was sent; nil if it is malformed
	Name        []byte
	Type, Class uint16

	EDNS        bool
	EDNSVersion uint8
	UDPBytes    uint16
	DNSSEC      bool

	HasSerial bool // the authority section has an SOA record, as in an IXFR request
	Serial    uint32

	TSIG TSIG

	name, keyName [NameBytesMax]byte
}

// TSIG is a transaction signature (RFC 8945).
type TSIG struct {
	Offset     int // of the record in its message; 0: the message is unsigned
	Key        []byte
	Algorithm  []byte // in the case that was sent
	Time       int64  // Unix seconds
	Fudge      uint16 // seconds
	MAC        []byte
	OriginalID uint16
	Error      uint16
	Other      []byte
}

// IsRequest reports whether a message has a header and is not a response. Other messages must not be answered.
func IsRequest(message []byte) bool {
	return len(message) >= HeaderBytes && binary.BigEndian.Uint16(message[2:])&FlagQR == 0
}

// Opcode is the kind of the request.
func (r *Request) Opcode() int { return int(r.Message[2]>>3) & 0xf }

// Signed reports whether the request has a TSIG record.
func (r *Request) Signed() bool { return r.TSIG.Offset != 0 }

// Parse reads a message that IsRequest accepts, and reports whether it is well formed. A Writer can respond in either case.
func (r *Request) Parse(message []byte) bool {
	*r = Request{Message: message}
	n := NameLength(message[HeaderBytes:])
	at := HeaderBytes + n + 4
	if binary.BigEndian.Uint16(message[4:]) != 1 || n == 0 || at > len(message) {
		return false
	}
	r.Question = message[HeaderBytes:at]
	r.Name = append(r.name[:0], r.Question[:n]...)
	Lower(r.Name)
	r.Type = binary.BigEndian.Uint16(r.Question[n:])
	r.Class = binary.BigEndian.Uint16(r.Question[n+2:])
	for _, section := range [...]Section{Answer, Authority, Additional} {
		for range binary.BigEndian.Uint16(message[section:]) {
			next, ok := r.parseRecord(section, at)
			if !ok {
				return false
			}
			at = next
		}
	}
	return at == len(message)
}

func (r *Request) parseRecord(section Section, start int) (next int, ok bool) {
	at := skipName(r.Message, start)
	if at+RecordBytes > len(r.Message) || r.Signed() { // the signature must be last
		return 0, false
	}
	class := binary.BigEndian.Uint16(r.Message[at+2:])
	ttl := binary.BigEndian.Uint32(r.Message[at+4:])
	data, _, ok := CutField(r.Message[at+8:])
	if !ok {
		return 0, false
	}
	switch binary.BigEndian.Uint16(r.Message[at:]) {
	case dns.TypeOPT:
		ok = section == Additional && !r.EDNS && at == start+1 && validOptions(data)
		r.EDNS = true
		r.UDPBytes = class
		r.EDNSVersion = uint8(ttl >> 16)
		r.DNSSEC = ttl&FlagDO != 0
	case dns.TypeTSIG:
		ok = section == Additional && class == dns.ClassANY && ttl == 0 && r.parseTSIG(start, data)
	case dns.TypeSOA:
		if section == Authority && len(data) > SOANumbersBytes {
			r.HasSerial = true
			r.Serial = binary.BigEndian.Uint32(data[len(data)-SOANumbersBytes:])
		}
	}
	return at + RecordBytes + len(data), ok
}

func validOptions(options []byte) bool {
	for len(options) >= 2 {
		_, rest, ok := CutField(options[2:])
		if !ok {
			return false
		}
		options = rest
	}
	return len(options) == 0
}

func (r *Request) parseTSIG(start int, data []byte) bool {
	key, _ := readName(&r.keyName, r.Message, start)
	n := NameLength(data)
	if key == nil || n == 0 || len(data) < n+8 {
		return false
	}
	timers := binary.BigEndian.Uint64(data[n:])
	mac, rest, ok := CutField(data[n+8:])
	if !ok || len(rest) < 4 {
		return false
	}
	other, excess, ok := CutField(rest[4:])
	r.TSIG = TSIG{Offset: start, Key: key, Algorithm: data[:n], Time: int64(timers >> 16), Fudge: uint16(timers), MAC: mac,
		OriginalID: binary.BigEndian.Uint16(rest), Error: binary.BigEndian.Uint16(rest[2:]), Other: other}
	return ok && len(excess) == 0
}

// CutField splits off a field that starts with its length in 16 bits.
func CutField(data []byte) (field, rest []byte, ok bool) {
	if len(data) < 2 {
		return nil, nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(data))
	if end > len(data) {
		return nil, nil, false
	}
	return data[2:end], data[end:], true
}

// AppendField is the reverse of CutField.
func AppendField(data, field []byte) []byte {
	data = slices.Grow(data, 2+len(field))
	return append(binary.BigEndian.AppendUint16(data, uint16(len(field))), field...)
}
