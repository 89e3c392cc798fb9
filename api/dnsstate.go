package api

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"time"
)

// Times of DNSSEC.
const (
	DNSResignEvery       = 7 * 24 * time.Hour
	DNSSignatureBackdate = time.Hour           // signatures are valid from this long before the signing time
	DNSSignatureLife     = 28 * 24 * time.Hour // and until this long after it
	DNSSignatureWarning  = 14 * 24 * time.Hour // with less time left, a condition fails
	DNSParentTTLDefault  = 48 * time.Hour      // assumed TTL of a DS record in a parent zone that is hosted elsewhere
	DNSCacheMax          = 7 * 24 * time.Hour  // resolvers cap TTLs at this value (RFC 8767)
)

// DNSStateRetention is how long the serial and the signing keys of a deleted zone are kept.
const DNSStateRetention = 30 * 24 * time.Hour

// DNSState is the serial and the signing state of a domain, which is its name. Secondaries and registrars know a zone only by its
// domain, so the state outlives a deleted zone, and continues when the domain is hosted again.
type DNSState struct {
	Meta
	Holder    string    `json:"holder"` // tenant of the zone
	Serial    uint32    `json:"serial"`
	DeletedAt time.Time `json:"deleted_at,omitzero"`

	Keys      []DNSSigningKey `json:"keys,omitzero"`       // oldest first; each signs everything
	SignedAt  time.Time       `json:"signed_at,omitzero"`  // the time that all signatures are created for
	KeyWanted bool            `json:"key_wanted,omitzero"` // the leader must add a key
	DSReady   bool            `json:"ds_ready,omitzero"`   // no resolver has unsigned answers in its cache
	// when the old key of a rotation is removed, or all keys of a zone without dnssec; zero: not confirmed yet
	RetireAt time.Time `json:"retire_at,omitzero"`
	// the cluster was restored, and nobody has compared the DS records at the registrar with the keys since
	DSUnchecked bool `json:"ds_unchecked,omitzero" since:"4"`
}

// Validate implements Object.
func (*DNSState) Validate() error { return nil }

// DNSSigningKeyBytes is the size of a public ECDSA P-256 key: X and Y (RFC 6605).
const DNSSigningKeyBytes = 64

// DNSSigningKey is the public part of a combined signing key with algorithm 13.
type DNSSigningKey struct {
	PublicKey []byte    `json:"public_key"`
	Serial    uint32    `json:"serial"`   // first serial that it signed
	AddedAt   time.Time `json:"added_at"` // when it began to sign
	KnownAt   time.Time `json:"known_at"` // when the answers without its signature have left all caches
}

// wire is the data of the DNSKEY record: flags 257, protocol 3, algorithm 13 and the key.
func (k *DNSSigningKey) wire() []byte { return append([]byte{1, 1, 3, 13}, k.PublicKey...) }

// DNSKEY is the value of the key's DNSKEY record.
func (k *DNSSigningKey) DNSKEY() string {
	return "257 3 13 " + base64.StdEncoding.EncodeToString(k.PublicKey)
}

// Tag is the key tag (RFC 4034, appendix B).
func (k *DNSSigningKey) Tag() uint16 {
	var sum uint32
	for i, b := range k.wire() {
		if i%2 == 0 {
			sum += uint32(b) << 8
		} else {
			sum += uint32(b)
		}
	}
	return uint16(sum + sum>>16)
}

// DS is the value of the key's DS record, with a SHA-256 digest (RFC 4509).
func (k *DNSSigningKey) DS(domain string) string {
	var owner []byte
	for label := range strings.SplitSeq(domain+".", ".") {
		owner = append(owner, byte(len(label)))
		owner = append(owner, label...)
	}
	return fmt.Sprintf("%d 13 2 %X", k.Tag(), sha256.Sum256(append(owner, k.wire()...)))
}

// Phases of DNSSEC in a zone.
const (
	DNSSECOff       = "off"
	DNSSECStarting  = "starting"  // the DS record must not be published yet
	DNSSECOn        = "on"        // one key signs
	DNSSECRotating  = "rotating"  // two keys sign
	DNSSECDisabling = "disabling" // dnssec is off, and the zone is still signed
)

// Phase is the phase of DNSSEC in the state's zone.
func (s *DNSState) Phase(z *DNSZone) string {
	switch {
	case !z.DNSSEC && len(s.Keys) == 0:
		return DNSSECOff
	case !z.DNSSEC:
		return DNSSECDisabling
	case len(s.Keys) > 1 || len(s.Keys) == 1 && s.KeyWanted:
		return DNSSECRotating
	case !s.DSReady:
		return DNSSECStarting
	}
	return DNSSECOn
}

// DNSSECStatus is the signing state of a zone.
type DNSSECStatus struct {
	Domain           string      `json:"domain"`
	Phase            string      `json:"phase"`
	Keys             []DNSSECKey `json:"keys"`                       // oldest first
	KeyWanted        bool        `json:"key_wanted,omitzero"`        // a new key is being created
	HostedParent     string      `json:"hosted_parent,omitzero"`     // domain of the parent zone that gets the DS records automatically
	SignaturesExpire time.Time   `json:"signatures_expire,omitzero"` // unless they are renewed
	RetireAt         time.Time   `json:"retire_at,omitzero"`         // when a confirmed rotation ends, or signing stops
	Unconfirmed      bool        `json:"unconfirmed,omitzero"`       // the change at the parent zone waits for a confirmation
	Advice           string      `json:"advice"`                     // the next step, as a sentence
	Next             string      `json:"next,omitzero"`              // the command that follows that step
}

// DNSSECKey is a signing key in the forms that registrars ask for.
type DNSSECKey struct {
	Tag     uint16    `json:"tag"`
	DS      string    `json:"ds"`     // KEY-TAG ALGORITHM DIGEST-TYPE DIGEST
	DNSKEY  string    `json:"dnskey"` // FLAGS PROTOCOL ALGORITHM PUBLIC-KEY
	AddedAt time.Time `json:"added_at"`
}

// DSConfirmation says that the parent zone has the DS record of the new key, or no DS record any more.
type DSConfirmation struct {
	KeyTag  uint16 `json:"key_tag,omitzero"` // tag of the new key, whose DS record is published
	Removed bool   `json:"removed,omitzero"` // all DS records are removed
	// TTL of DS records in the parent zone; default: that of a hosted parent, or else 48 hours
	TTL time.Duration `json:"ttl_ns,omitzero"`
	// after a restore of the cluster, the DS records were compared with the keys; it confirms nothing else
	Checked bool `json:"checked,omitzero" since:"4"`
}

// DNSStatus compares the serials of the zones that the caller may read on all nodes and secondaries.
type DNSStatus struct {
	Zones []DNSZoneStatus `json:"zones"`
}

// DNSZoneStatus is the state of one zone on its servers.
type DNSZoneStatus struct {
	Tenant  string            `json:"tenant"`
	Name    string            `json:"name"`
	Domain  string            `json:"domain"`
	Serial  uint32            `json:"serial"` // the committed serial
	DNSSEC  string            `json:"dnssec"` // phase of DNSSEC
	Servers []DNSServerStatus `json:"servers"`
}

// States of a zone on one server.
const (
	DNSServerCurrent = "current"
	DNSServerLagging = "lagging"
	DNSServerFailing = "failing"
	DNSServerUnknown = "unknown"
)

// DNSServerStatus is what one node or secondary serves of a zone.
type DNSServerStatus struct {
	Node             string    `json:"node,omitzero"` // empty: a secondary
	Addresses        []string  `json:"addresses,omitzero"`
	State            string    `json:"state"`
	Serial           uint32    `json:"serial,omitzero"`
	SignaturesExpire time.Time `json:"signatures_expire,omitzero"`
	Problem          string    `json:"problem,omitzero"`
	CheckedAt        time.Time `json:"checked_at,omitzero"`
}
