package server

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"hash"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// ClockSkewMax is how far the time of a signed request may be from the server's, even if the client allows more.
const ClockSkewMax = 5 * time.Minute

const (
	fudgeMax        = uint16(ClockSkewMax / time.Second)
	tsigFieldsBytes = 16 // of a TSIG record's data, without its algorithm, MAC and other data
)

// Key is a TSIG key of one zone.
type Key struct {
	Name      string // without a final dot
	Algorithm string // hmac-sha256, hmac-sha384 or hmac-sha512; empty: any of them
	Secret    []byte // empty: unavailable, so updates are passed on unverified, and other requests get SERVFAIL
	Transfer  bool   // allow AXFR and IXFR
}

// keyring has keys by their names in wire format.
type keyring map[string]*Key

func newKeyring(keys []Key) keyring {
	ring := keyring{}
	for i := range keys {
		if name, err := wire.Name(keys[i].Name); err == nil {
			ring[string(name)] = &keys[i]
		}
	}
	return ring
}

// signer signs the responses to one signed request (RFC 8945).
type signer struct {
	record    wire.TSIG // its MAC is that of the previous message
	key       *Key
	mac       hash.Hash // nil: the client has not proved that it has the key, so the response has no MAC
	continued bool      // a message of the response was signed already
}

// verify checks the signature of a request. The signer is nil if the response must not have a TSIG record.
func (ring keyring) verify(r *wire.Request, now time.Time) (s *signer, rcode int) {
	sent := r.TSIG
	sent.Algorithm = bytes.Clone(sent.Algorithm)
	wire.Lower(sent.Algorithm)
	s = &signer{record: sent, key: ring[string(sent.Key)]}
	s.record.Error = 0
	s.record.Other = nil
	algorithm, newHash := hashOf(sent.Algorithm)
	if s.key == nil || newHash == nil || s.key.Algorithm != "" && s.key.Algorithm != algorithm {
		return s.refuse(dns.RcodeBadKey)
	}
	if len(s.key.Secret) == 0 {
		return nil, dns.RcodeServerFailure
	}
	mac := hmac.New(newHash, s.key.Secret)
	if len(sent.MAC) > mac.Size() || len(sent.MAC) < mac.Size()/2 {
		return nil, dns.RcodeFormatError
	}
	hashMessage(mac, r.Message[:sent.Offset], sent.OriginalID, 1)
	mac.Write(tsigVariables(&sent))
	if !hmac.Equal(mac.Sum(nil)[:len(sent.MAC)], sent.MAC) {
		return s.refuse(dns.RcodeBadSig)
	}
	s.mac = mac
	if skew := now.Unix() - sent.Time; max(skew, -skew) > int64(min(sent.Fudge, fudgeMax)) {
		s.record.Other = binary.BigEndian.AppendUint64(nil, uint64(now.Unix()))[2:]
		return s.refuse(dns.RcodeBadTime)
	}
	if len(sent.MAC) < mac.Size() { // a shortened copy of a MAC would pass a replay check
		return s.refuse(dns.RcodeBadTrunc)
	}
	return s, dns.RcodeSuccess
}

func (s *signer) refuse(tsigError uint16) (*signer, int) {
	s.record.Error = tsigError
	return s, dns.RcodeNotAuth
}

func hashOf(algorithm []byte) (name string, newHash func() hash.Hash) {
	switch string(algorithm) {
	case "\x0bhmac-sha256\x00":
		return "hmac-sha256", sha256.New
	case "\x0bhmac-sha384\x00":
		return "hmac-sha384", sha512.New384
	case "\x0bhmac-sha512\x00":
		return "hmac-sha512", sha512.New
	}
	return "", nil
}

// size is at least the number of bytes that sign adds.
func (s *signer) size() int {
	t := &s.record
	return len(t.Key) + wire.RecordBytes + len(t.Algorithm) + tsigFieldsBytes + sha512.Size + len(t.Other)
}

func (s *signer) sign(out *wire.Writer, now time.Time) {
	t := &s.record
	if t.Error == 0 {
		t.Time = now.Unix()
	}
	t.MAC = s.nextMAC(out.Bytes())
	data := appendTimers(bytes.Clone(t.Algorithm), t)
	data = wire.AppendField(data, t.MAC)
	data = binary.BigEndian.AppendUint16(data, t.OriginalID)
	data = binary.BigEndian.AppendUint16(data, t.Error)
	data = wire.AppendField(data, t.Other)
	out.Meta(t.Key, dns.TypeTSIG, dns.ClassANY, 0, data)
}

func (s *signer) nextMAC(message []byte) []byte {
	if s.mac == nil {
		return nil
	}
	s.mac.Reset()
	s.mac.Write(wire.AppendField(nil, s.record.MAC))
	hashMessage(s.mac, message, s.record.OriginalID, 0)
	if s.continued {
		s.mac.Write(appendTimers(nil, &s.record))
	} else {
		s.mac.Write(tsigVariables(&s.record))
	}
	s.continued = true
	return s.mac.Sum(nil)
}

// hashMessage hashes a message with its original ID, and without counting the records that were cut from its end.
func hashMessage(mac hash.Hash, message []byte, id, removed uint16) {
	header := [wire.HeaderBytes]byte(message)
	binary.BigEndian.PutUint16(header[:], id)
	binary.BigEndian.PutUint16(header[wire.Additional:], binary.BigEndian.Uint16(header[wire.Additional:])-removed)
	mac.Write(header[:])
	mac.Write(message[wire.HeaderBytes:])
}

// tsigVariables returns the fields that a MAC covers (RFC 8945, section 4.3.3).
func tsigVariables(t *wire.TSIG) []byte {
	data := binary.BigEndian.AppendUint16(bytes.Clone(t.Key), dns.ClassANY)
	data = binary.BigEndian.AppendUint32(data, 0)
	data = append(data, t.Algorithm...)
	data = appendTimers(data, t)
	data = binary.BigEndian.AppendUint16(data, t.Error)
	return wire.AppendField(data, t.Other)
}

func appendTimers(data []byte, t *wire.TSIG) []byte {
	return binary.BigEndian.AppendUint64(data, uint64(t.Time)<<16|uint64(t.Fudge))
}
