package zone

import (
	"bytes"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// A key is a name relative to the zone, spelled so that byte order is the canonical order of RFC 4034, section 6.1. Its labels
// run from right to left, and each ends with keySeparator. The key of an ancestor is thus a prefix, and that of the apex is empty.
const (
	keySeparator = 0
	keyEscape    = 1 // the bytes 0 and 1 of a label are written as 1 1 and 1 2
	keyWildcard  = "*\x00"
	keyBytesMax  = 2 * wire.NameBytesMax
)

// appendKey appends the key of a name within the zone.
func (t *Table) appendKey(key, name []byte) []byte {
	var starts [wire.LabelsMax]uint8
	labels := 0
	for at := 0; at < len(name)-len(t.apex); at += 1 + int(name[at]) {
		starts[labels] = uint8(at)
		labels++
	}
	for i := labels - 1; i >= 0; i-- {
		label := name[starts[i]:]
		for _, b := range label[1 : 1+label[0]] {
			if b <= keyEscape {
				key = append(key, keyEscape, b+1)
			} else {
				key = append(key, b)
			}
		}
		key = append(key, keySeparator)
	}
	return key
}

func parentKey(key []byte) []byte { return key[:bytes.LastIndexByte(key[:len(key)-1], keySeparator)+1] }

// appendName is the reverse of appendKey.
func (t *Table) appendName(name, key []byte) []byte {
	for len(key) > 0 {
		start := len(parentKey(key))
		lengthAt := len(name)
		name = append(name, 0)
		for i := start; i < len(key)-1; i++ {
			b := key[i]
			if b == keyEscape {
				i++
				b = key[i] - 1
			}
			name = append(name, b)
		}
		name[lengthAt] = byte(len(name) - lengthAt - 1)
		key = key[:start]
	}
	return append(name, t.apex...)
}
