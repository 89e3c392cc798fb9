package wire

import (
	"encoding/binary"

	"github.com/miekg/dns"
)

// Section is a section of a message. Its value is the offset of its record count.
type Section int

// The sections, which must be written in this order.
const (
	Answer     Section = 6
	Authority  Section = 8
	Additional Section = 10
)

const (
	pointerMax   = 1<<14 - 1
	suffixesMax  = 64 // names that compression searches
	suffixesKept = 40 // of them when the list is full; the first ones include the zone's domain
)

// Writer builds a response. It can be reused.
type Writer struct {
	message  []byte
	limit    int
	empty    Mark
	suffixes []suffix
}

// suffix is a name in the message that later names can point to.
type suffix struct{ offset, length uint16 }

// Mark is a position that a Writer can return to.
type Mark struct {
	length int
	counts [HeaderBytes - Answer]byte
}

// Start begins the response to a request with its header and question. Full compares the size with limit.
func (w *Writer) Start(r *Request, limit int) {
	w.limit = limit
	w.suffixes = w.suffixes[:0]
	w.message = append(w.message[:0], r.Message[0], r.Message[1], 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	w.SetFlags(FlagQR | binary.BigEndian.Uint16(r.Message[2:])&(opcodeMask|FlagRD)) // CD is cleared (RFC 4035, section 3.1.6)
	if r.Question != nil {
		w.message[5] = 1
		w.remember(r.Name, len(r.Name)-1)
		w.message = append(w.message, r.Question...)
	}
	w.empty = w.Mark()
}

// SetFlags adds flags, or the lower four bits of a response code, to the header.
func (w *Writer) SetFlags(flags uint16) {
	w.message[2] |= byte(flags >> 8)
	w.message[3] |= byte(flags)
}

// Bytes returns the message, which is valid until the next Start.
func (w *Writer) Bytes() []byte { return w.message }

// Full reports whether the message exceeds its limit.
func (w *Writer) Full() bool { return len(w.message) > w.limit }

// Mark returns the current position.
func (w *Writer) Mark() Mark {
	return Mark{length: len(w.message), counts: [HeaderBytes - Answer]byte(w.message[Answer:])}
}

// Undo removes the records after a mark.
func (w *Writer) Undo(m Mark) {
	w.message = w.message[:m.length]
	copy(w.message[Answer:], m.counts[:])
	for len(w.suffixes) > 0 && int(w.suffixes[len(w.suffixes)-1].offset) >= m.length {
		w.suffixes = w.suffixes[:len(w.suffixes)-1]
	}
}

// Truncate removes all records, and asks the client to retry over TCP.
func (w *Writer) Truncate() {
	w.Undo(w.empty)
	w.SetFlags(FlagTC)
}

// Record adds a record of class IN. Names in its data are compressed only for the types of RFC 1035 (RFC 3597, section 4).
func (w *Writer) Record(section Section, owner []byte, recordType uint16, ttl uint32, data []byte) {
	w.count(section)
	w.name(owner)
	w.message = AppendHeader(w.message, recordType, dns.ClassINET, ttl)
	w.message = append(w.message, 0, 0)
	begin := len(w.message)
	switch recordType {
	case dns.TypeNS, dns.TypeCNAME, dns.TypeSOA, dns.TypePTR, dns.TypeMX:
		start, end, _ := NamesIn(recordType, data)
		w.message = append(w.message, data[:start]...)
		for start < end {
			n := NameLength(data[start:])
			w.name(data[start : start+n])
			start += n
		}
		data = data[end:]
	}
	w.message = append(w.message, data...)
	binary.BigEndian.PutUint16(w.message[begin-2:], uint16(len(w.message)-begin))
}

// Meta adds an uncompressed OPT or TSIG record to the additional section.
func (w *Writer) Meta(owner []byte, recordType, class uint16, ttl uint32, data []byte) {
	w.count(Additional)
	w.message = append(w.message, owner...)
	w.message = AppendHeader(w.message, recordType, class, ttl)
	w.message = AppendField(w.message, data)
}

// AppendHeader appends the fields between the owner of a record and the length of its data.
func AppendHeader(data []byte, recordType, class uint16, ttl uint32) []byte {
	return binary.BigEndian.AppendUint64(data, uint64(recordType)<<48|uint64(class)<<32|uint64(ttl))
}

func (w *Writer) count(section Section) {
	binary.BigEndian.PutUint16(w.message[section:], binary.BigEndian.Uint16(w.message[section:])+1)
}

func (w *Writer) name(name []byte) {
	for rest := name; len(rest) > 1; rest = Parent(rest) {
		for _, s := range w.suffixes {
			if int(s.length) == len(rest) && w.hasAt(int(s.offset), rest) {
				literal := len(name) - len(rest)
				w.remember(name, literal)
				w.message = append(w.message, name[:literal]...)
				w.message = binary.BigEndian.AppendUint16(w.message, pointerMark<<8|s.offset)
				return
			}
		}
	}
	w.remember(name, len(name)-1)
	w.message = append(w.message, name...)
}

// remember notes the suffixes of a name whose first literal bytes are appended next.
func (w *Writer) remember(name []byte, literal int) {
	for at := 0; at < literal && len(w.message)+at <= pointerMax; at += 1 + int(name[at]) {
		if len(w.suffixes) == suffixesMax {
			w.suffixes = w.suffixes[:suffixesKept]
		}
		w.suffixes = append(w.suffixes, suffix{offset: uint16(len(w.message) + at), length: uint16(len(name) - at)})
	}
}

func (w *Writer) hasAt(at int, name []byte) bool {
	for ; len(name) > 0; name = Parent(name) {
		if w.message[at] >= pointerMark {
			at = pointerTarget(w.message[at:])
		}
		for _, b := range name[:1+int(name[0])] {
			if lower(w.message[at]) != b {
				return false
			}
			at++
		}
	}
	return true
}
