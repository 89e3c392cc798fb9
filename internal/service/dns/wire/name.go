// Package wire reads DNS requests and writes responses (RFC 1035) without allocating memory.
//
// A name is a byte slice in wire format: uncompressed, in lower case, and with the root label at its end.
package wire

import (
	"bytes"
	"fmt"

	"github.com/miekg/dns"
)

// Sizes in the wire format.
const (
	HeaderBytes     = 12
	NameBytesMax    = 255
	LabelBytesMax   = 63
	LabelsMax       = 127
	MessageBytesMax = 65535
	RecordBytes     = 10 // type, class, TTL and data length
)

const pointerMark = 0xc0

// Name converts a stored name, which has no final dot.
func Name(stored string) ([]byte, error) {
	name := make([]byte, min(len(stored)+2, NameBytesMax))
	n, err := dns.PackDomainName(stored+".", name, 0, nil, false)
	if err != nil || n > len(name) {
		return nil, fmt.Errorf("%.80q is not a valid name", stored)
	}
	Lower(name[:n])
	return name[:n], nil
}

// Lower changes names to lower case in place. No label length is the code of a letter.
func Lower(names []byte) {
	for i, b := range names {
		names[i] = lower(b)
	}
}

func lower(b byte) byte {
	if b >= 'A' && b <= 'Z' {
		return b + 'a' - 'A'
	}
	return b
}

// Parent removes the first label. The parent of the root is empty.
func Parent(name []byte) []byte { return name[1+int(name[0]):] }

// Within reports whether a name is the domain or is below it.
func Within(name, domain []byte) bool {
	for len(name) > len(domain) {
		name = Parent(name)
	}
	return bytes.Equal(name, domain)
}

// NameLength returns the length of the uncompressed name at the start of data, or 0 if there is none.
func NameLength(data []byte) int {
	for at := 0; at < min(len(data), NameBytesMax) && data[at] <= LabelBytesMax; at += 1 + int(data[at]) {
		if data[at] == 0 {
			return at + 1
		}
	}
	return 0
}

// NamesIn locates the consecutive names in record data that DNSSEC signs in lower case (RFC 4034, section 6.2). The range is
// empty for a type without such names. ok is false for malformed data.
func NamesIn(recordType uint16, data []byte) (start, end int, ok bool) {
	count := 1
	switch recordType {
	case dns.TypeNS, dns.TypeCNAME, dns.TypePTR, dns.TypeDNAME:
	case dns.TypeSOA, dns.TypeRP:
		count = 2
	case dns.TypeMX, dns.TypeAFSDB, dns.TypeKX:
		start = 2
	case dns.TypeSRV:
		start = 6
	case dns.TypeNAPTR:
		start = 4
		for texts := 0; texts < 3 && start < len(data); texts++ {
			start += 1 + int(data[start])
		}
	default:
		return 0, 0, true
	}
	end = start
	for range count {
		n := NameLength(data[min(end, len(data)):])
		if n == 0 {
			return 0, 0, false
		}
		end += n
	}
	return start, end, true
}

// readName expands the name at an offset of a message into buffer, and returns the offset after it. A malformed name is nil.
func readName(buffer *[NameBytesMax]byte, message []byte, at int) (name []byte, next int) {
	name = buffer[:0]
	for pointers := 0; at < len(message) && pointers <= LabelsMax; {
		n := int(message[at])
		if n >= pointerMark && at+1 < len(message) {
			target := pointerTarget(message[at:])
			if target < HeaderBytes || target >= at {
				return nil, 0
			}
			if pointers == 0 {
				next = at + 2
			}
			pointers++
			at = target
			continue
		}
		if n > LabelBytesMax || at+1+n > len(message) || len(name)+1+n > NameBytesMax {
			return nil, 0
		}
		name = append(name, message[at:at+1+n]...)
		at += 1 + n
		if n == 0 {
			if pointers == 0 {
				next = at
			}
			Lower(name)
			return name, next
		}
	}
	return nil, 0
}

// skipName returns the offset after a name without following its pointer. For a malformed name, that is the message's end or more.
func skipName(message []byte, at int) int {
	for at < len(message) {
		switch n := int(message[at]); {
		case n == 0:
			return at + 1
		case n >= pointerMark:
			return at + 2
		case n > LabelBytesMax:
			return len(message)
		default:
			at += 1 + n
		}
	}
	return at
}

func pointerTarget(pointer []byte) int { return int(pointer[0]&^pointerMark)<<8 | int(pointer[1]) }
