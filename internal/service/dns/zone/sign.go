package zone

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

const (
	signersMax     = 8
	signatureBytes = 64                 // r and s (RFC 6605)
	dnskeyPrefix   = "\x01\x01\x03\x0d" // flags 257, protocol 3, algorithm 13
)

// Signing has the inputs of a zone's signatures. Each key signs every authoritative set.
type Signing struct {
	Keys []*ecdsa.PrivateKey // P-256, in any order
	At   time.Time           // signatures are valid from api.DNSSignatureBackdate before it until api.DNSSignatureLife after it
}

// signer is the public part of a signing key.
type signer struct {
	public [api.DNSSigningKeyBytes]byte
	tag    uint16
}

func (t *Table) readSigners(dnskeys []byte) error {
	for len(dnskeys) > 0 {
		data, rest, _ := wire.CutField(dnskeys)
		public, ok := bytes.CutPrefix(data, []byte(dnskeyPrefix))
		if !ok || len(public) != api.DNSSigningKeyBytes || len(t.signers) == signersMax {
			return fmt.Errorf("the DNSKEY records must be at most %d keys with flags 257 and algorithm 13", signersMax)
		}
		key := api.DNSSigningKey{PublicKey: public}
		t.signers = append(t.signers, signer{public: [api.DNSSigningKeyBytes]byte(public), tag: key.Tag()})
		dnskeys = rest
	}
	slices.SortStableFunc(t.signers, func(a, b signer) int { return cmp.Compare(a.tag, b.tag) })
	return nil
}

// sign fills in the signatures of a table that is not yet shared.
func (t *Table) sign(signing *Signing, previous *Table) error {
	var keys []*ecdsa.PrivateKey
	if signing != nil {
		keys = signing.Keys
	}
	if len(keys) != len(t.signers) {
		return fmt.Errorf("there are %d private keys for %d DNSKEY records", len(keys), len(t.signers))
	}
	for k, s := range t.signers {
		at := slices.IndexFunc(keys, s.matches)
		if at < 0 {
			return fmt.Errorf("the private key with tag %d is missing", s.tag)
		}
		if err := t.signWith(k, keys[at], previous); err != nil {
			return err
		}
	}
	return nil
}

func (s signer) matches(key *ecdsa.PrivateKey) bool {
	point, err := key.PublicKey.Bytes()
	return err == nil && bytes.Equal(point[1:], s.public[:])
}

func (t *Table) signWith(k int, key *ecdsa.PrivateKey, previous *Table) error {
	var old []set
	oldSigner := slices.Index(previous.signers, t.signers[k])
	if oldSigner >= 0 && previous.signedAt == t.signedAt {
		old = previous.sets
	}
	for i := range t.sets {
		s := &t.sets[i]
		if !s.signed {
			continue
		}
		var same *set
		same, old = previous.cutEqual(old, t, s)
		if same != nil {
			copy(t.signature(s, k), previous.signature(same, oldSigner))
		} else if err := signDigest(t.signature(s, k), key, t.digest(s, k)); err != nil {
			return err
		}
	}
	return nil
}

// cutEqual drops sets up to the position of another table's set s. It returns the one whose signatures are valid for s, or nil.
func (t *Table) cutEqual(sets []set, other *Table, s *set) (same *set, rest []set) {
	key := other.key(s)
	for ; len(sets) > 0; sets = sets[1:] {
		old := &sets[0]
		order := bytes.Compare(t.key(old), key)
		if order == 0 {
			order = int(old.recordType) - int(s.recordType)
		}
		if order > 0 {
			break
		}
		if order == 0 && old.signed && old.ttl == s.ttl && bytes.Equal(t.data(old), other.data(s)) {
			return old, sets[1:]
		}
	}
	return nil, sets
}

// digest hashes the input of a signature (RFC 4034, section 3.1.8.1).
func (t *Table) digest(s *set, k int) [sha256.Size]byte {
	input := t.appendRRSIGFields(nil, s, k)
	header := wire.AppendHeader(t.appendName(nil, t.key(s)), s.recordType, dns.ClassINET, s.ttl)
	for rest := t.data(s); len(rest) > 0; {
		data, next, _ := wire.CutField(rest)
		input = wire.AppendField(append(input, header...), data)
		rest = next
	}
	return sha256.Sum256(input)
}

func signDigest(signature []byte, key *ecdsa.PrivateKey, digest [sha256.Size]byte) error {
	encoded, err := key.Sign(nil, digest[:], crypto.SHA256) // deterministic without a random source (RFC 6979)
	if err != nil {
		return err
	}
	input := cryptobyte.String(encoded)
	var numbers cryptobyte.String
	var r, s []byte
	if !input.ReadASN1(&numbers, asn1.SEQUENCE) || !numbers.ReadASN1Integer(&r) || !numbers.ReadASN1Integer(&s) {
		return errors.New("the ECDSA signature is malformed")
	}
	copy(signature[signatureBytes/2-len(r):], r)
	copy(signature[signatureBytes-len(s):], s)
	return nil
}

func (t *Table) signatureCount(s *set) int {
	if !s.signed {
		return 0
	}
	return len(t.signers)
}

// signature returns the signature of a set by signer k. The other fields of its RRSIG record are not stored.
func (t *Table) signature(s *set, k int) []byte {
	return t.packed[int(s.offset)+int(s.keyBytes)+int(s.dataBytes)+k*signatureBytes:][:signatureBytes]
}

func (t *Table) appendRRSIG(data []byte, s *set, k int) []byte {
	return append(t.appendRRSIGFields(data, s, k), t.signature(s, k)...)
}

func (t *Table) appendRRSIGFields(data []byte, s *set, k int) []byte {
	key := t.key(s)
	labels := bytes.Count(key, []byte{keySeparator})
	for name := t.apex; len(name) > 1; name = wire.Parent(name) {
		labels++
	}
	if string(key) == keyWildcard || bytes.HasSuffix(key, []byte("\x00"+keyWildcard)) {
		labels--
	}
	data = binary.BigEndian.AppendUint16(data, s.recordType)
	data = append(data, dns.ECDSAP256SHA256, byte(labels))
	data = binary.BigEndian.AppendUint32(data, s.ttl)
	data = binary.BigEndian.AppendUint32(data, uint32(t.signedAt+int64(api.DNSSignatureLife/time.Second)))
	data = binary.BigEndian.AppendUint32(data, uint32(t.signedAt-int64(api.DNSSignatureBackdate/time.Second)))
	data = binary.BigEndian.AppendUint16(data, t.signers[k].tag)
	return append(data, t.apex...)
}
