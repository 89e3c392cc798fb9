package zone

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miekg/dns"
	"golang.org/x/crypto/cryptobyte"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// An encoded table has formatMark, the domain, the signing time, the number of sets, the sets, all signatures in table order,
// and a SHA-256 checksum. NSEC records and the signatures' validity are derived again, so changing those rules needs a new mark.
const formatMark = "debvisor zone 1\n"

var errMalformed = errors.New("the data is malformed")

// Encode returns the table as bytes for Decode. They contain no private key.
func (t *Table) Encode() []byte {
	data := make([]byte, 0, len(t.packed)+wire.RecordBytes*len(t.sets)+2*wire.NameBytesMax)
	data = append(data, formatMark...)
	data = wire.AppendField(data, []byte(t.domain))
	data = binary.BigEndian.AppendUint64(data, uint64(t.signedAt))
	data = binary.BigEndian.AppendUint32(data, uint32(len(t.sets)-len(t.chain)))
	for i := range t.sets {
		if s := &t.sets[i]; s.recordType != dns.TypeNSEC {
			data = binary.BigEndian.AppendUint16(data, s.recordType)
			data = binary.BigEndian.AppendUint32(data, s.ttl)
			data = wire.AppendField(data, t.key(s))
			data = wire.AppendField(data, t.data(s))
		}
	}
	for i := range t.sets {
		for k := range t.signatureCount(&t.sets[i]) {
			data = append(data, t.signature(&t.sets[i], k)...)
		}
	}
	checksum := sha256.Sum256(data)
	return append(data, checksum[:]...)
}

// Decode reads the result of Encode, and refuses damaged data. The table does not refer to data.
func Decode(data []byte) (*Table, error) {
	end := len(data) - sha256.Size
	if end < len(formatMark) || !bytes.HasPrefix(data, []byte(formatMark)) {
		return nil, errors.New("decode zone: unknown format")
	}
	if sha256.Sum256(data[:end]) != [sha256.Size]byte(data[end:]) {
		return nil, errors.New("decode zone: checksum mismatch")
	}
	t, err := decode(data[len(formatMark):end])
	if err != nil {
		return nil, fmt.Errorf("decode zone: %w", err)
	}
	return t, nil
}

func decode(input cryptobyte.String) (*Table, error) {
	var domain cryptobyte.String
	var signedAt uint64
	var count uint32
	if !input.ReadUint16LengthPrefixed(&domain) || !input.ReadUint64(&signedAt) || !input.ReadUint32(&count) {
		return nil, errMalformed
	}
	t, err := newTable(string(domain))
	if err != nil {
		return nil, err
	}
	t.signedAt = int64(signedAt)
	drafts := make([]draft, 0, min(count, uint32(len(input)/wire.RecordBytes)))
	for range count {
		d, err := t.decodeSet(&input)
		if err != nil {
			return nil, err
		}
		drafts = append(drafts, d)
	}
	if err := t.build(drafts); err != nil {
		return nil, err
	}
	for i := range t.sets {
		for k := range t.signatureCount(&t.sets[i]) {
			if !input.CopyBytes(t.signature(&t.sets[i], k)) {
				return nil, errMalformed
			}
		}
	}
	if !input.Empty() {
		return nil, errMalformed
	}
	return t, nil
}

func (t *Table) decodeSet(input *cryptobyte.String) (draft, error) {
	var s set
	var key, data cryptobyte.String
	if !input.ReadUint16(&s.recordType) || !input.ReadUint32(&s.ttl) ||
		!input.ReadUint16LengthPrefixed(&key) || !input.ReadUint16LengthPrefixed(&data) {
		return draft{}, errMalformed
	}
	name := t.appendName(nil, key)
	if wire.NameLength(name) != len(name) || !bytes.Equal(t.appendKey(nil, name), key) {
		return draft{}, errMalformed
	}
	d := draft{set: s, key: key, data: data}
	return d, d.check()
}
