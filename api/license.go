package api

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"slices"
	"strings"
	"time"
)

// Kinds of the licenses that a provider grants to its tenants.
const (
	KindLicense       = "license"
	KindLicenseIssuer = "license_issuer"
)

var (
	licenseIssuerKind = describe[LicenseIssuer](Kind{Name: KindLicenseIssuer, Plural: "license_issuers", UserEdits: true,
		Access: OperatorsRead | AuditorsRead, Since: 2})
	licenseKind = describe[License](Kind{Name: KindLicense, Plural: "licenses", UserEdits: true, TenantScope: true, Access: AccessSetting,
		Since: 2})
)

// Limits of licenses.
const (
	LicenseTokenMax        = 32 << 10
	LicenseFeaturesMax     = 64
	LicenseFingerprintsMax = 64
	LicenseGraceDaysMax    = 365
	LicensesPerTenantMax   = 16
	LicenseRevocationsMax  = 100_000
	LicenseExpiryWarning   = 30 * 24 * time.Hour
)

// States of a license. Only the first three allow new use.
const (
	LicenseActive   = "active"
	LicenseExpiring = "expiring"
	LicenseGrace    = "grace"
	LicensePending  = "pending" // not valid yet
	LicenseExpired  = "expired"
	LicenseRevoked  = "revoked"
)

// Features that debvisor checks. A license may list others, for the provider's own programs.
const (
	FeatureHA        = "ha"
	FeatureBackups   = "backups"
	FeatureJobs      = "jobs"
	FeatureSnapshots = "snapshots"
)

// GatedFeatures lists the features that debvisor checks.
func GatedFeatures() []string {
	return []string{FeatureBackups, FeatureHA, FeatureJobs, FeatureSnapshots}
}

// LicenseIssuer is a public key whose licenses the cluster accepts.
type LicenseIssuer struct {
	Meta
	Description string `json:"description,omitzero"`
	PublicKey   string `json:"public_key"` // Ed25519 in PEM, as debvisor license keygen writes it
}

// Validate implements Object.
func (i *LicenseIssuer) Validate() error {
	var p problems
	i.check(&p, false)
	checkDescription(&p, i.Description)
	_, err := ParseLicenseKey(i.PublicKey)
	p.addErr(err)
	return p.err()
}

// ParseLicenseKey reads a public key in PEM. Its error never quotes the text, which could be a private key.
func ParseLicenseKey(text string) (ed25519.PublicKey, *Error) {
	if block, rest := pem.Decode([]byte(text)); block != nil && len(text) <= TextLengthMax && !strings.Contains(string(rest), "-----") {
		key, _ := x509.ParsePKIXPublicKey(block.Bytes)
		if public, ok := key.(ed25519.PublicKey); ok && !strings.Contains(text, "PRIVATE") {
			return public, nil
		}
	}
	return nil, Invalid("public_key", "is not an Ed25519 public key in PEM").Allow("the file KEY.pub of debvisor license keygen")
}

// LicenseKeyID is the kid of a key: its thumbprint by RFC 7638 and RFC 8037.
func LicenseKeyID(key ed25519.PublicKey) string {
	sum := sha256.Sum256([]byte(`{"crv":"Ed25519","kty":"OKP","x":"` + base64.RawURLEncoding.EncodeToString(key) + `"}`))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// License grants features and limits to its tenant and to the tenants below it. It matters only where license_required is set.
type License struct {
	Meta
	Token string `json:"token" private:"secret"` // the JWT that debvisor license issue writes
}

// LicenseClaims is the payload of a license. Times are Unix seconds.
type LicenseClaims struct {
	Issuer       string   `json:"iss,omitzero"`
	Tenant       string   `json:"sub"`
	Cluster      string   `json:"aud,omitzero"` // ID of the only cluster that accepts it
	ID           string   `json:"jti"`
	IssuedAt     int64    `json:"iat,omitzero"`
	NotBefore    int64    `json:"nbf,omitzero"`
	Expires      int64    `json:"exp"`
	GraceDays    int      `json:"grace_days,omitzero"`
	Features     []string `json:"features,omitzero"`
	Limits       *Quota   `json:"limits,omitzero"`
	Fingerprints []string `json:"fingerprints,omitzero"` // one of these machines must be a node
}

// Validate checks the claims on their own.
func (c *LicenseClaims) Validate() error {
	const yearMax = 253402300799 - LicenseGraceDaysMax*24*3600 // the grace ends before the year 10000
	var p problems
	checkText(&p, "iss", c.Issuer, TextLengthMax)
	p.addErr(CheckName("sub", c.Tenant))
	p.addErr(CheckName("jti", c.ID))
	if c.Cluster != "" && !IsUUID(c.Cluster) {
		_ = p.add("aud", "is not the ID of a cluster").Allow("the UUID that debvisor license fingerprint shows")
	}
	if c.NotBefore < 0 || c.Expires <= c.NotBefore || c.Expires > yearMax {
		_ = p.add("exp", "is %d", c.Expires).Allow("a time after nbf and before the year 9999")
	}
	if c.GraceDays < 0 || c.GraceDays > LicenseGraceDaysMax {
		_ = p.add("grace_days", "is %d", c.GraceDays).Allow("0 to %d", LicenseGraceDaysMax)
	}
	if len(c.Features) > LicenseFeaturesMax || len(c.Fingerprints) > LicenseFingerprintsMax {
		_ = p.add("features", "has too many entries").Allow("at most %d features and %d fingerprints", LicenseFeaturesMax, LicenseFingerprintsMax)
	}
	for _, f := range c.Features {
		p.addErr(CheckName("features", f))
	}
	for _, f := range c.Fingerprints {
		if !SameFingerprint(f, f) {
			_ = p.add("fingerprints", "has %q", CleanText(f, NameLengthMax)).Allow("the output of debvisor license fingerprint")
		}
	}
	c.Limits.check(&p)
	return p.err()
}

// LicenseToken is a license whose form is right. Its claims count only if SignedBy is true for a trusted key.
type LicenseToken struct {
	LicenseClaims
	KeyID             string
	signed, signature []byte
}

// ParseLicense reads a compact JWT. It accepts only EdDSA, and ignores any key in the token.
func ParseLicense(token string) (*LicenseToken, *Error) {
	refuse := func(format string, args ...any) (*LicenseToken, *Error) {
		return nil, Invalid("token", format, args...).Allow("the contents of a file that debvisor license issue wrote")
	}
	if len(token) > LicenseTokenMax {
		return refuse("has more than %d bytes", LicenseTokenMax)
	}
	token = strings.Join(strings.Fields(token), "") // mail programs wrap it
	var parts [][]byte
	for text := range strings.SplitSeq(token, ".") {
		part, err := base64.RawURLEncoding.Strict().DecodeString(text)
		if err != nil {
			return refuse("is not a JWT")
		}
		parts = append(parts, part)
	}
	var header struct {
		Alg, Kid string
		Crit     json.RawMessage
	}
	out := &LicenseToken{}
	switch {
	case len(parts) != 3 || json.Unmarshal(parts[0], &header) != nil || header.Crit != nil:
		return refuse("is not a JWT")
	case header.Alg != "EdDSA" || len(parts[2]) != ed25519.SignatureSize:
		return refuse("is not signed with EdDSA")
	case decodeClaims(parts[1], &out.LicenseClaims) != nil:
		return refuse("has claims of the wrong type")
	}
	if err := out.Validate(); err != nil {
		return refuse("has a wrong claim: %v", err)
	}
	out.KeyID, out.signed, out.signature = header.Kid, []byte(token[:strings.LastIndexByte(token, '.')]), parts[2]
	return out, nil
}

// decodeClaims ignores the quota fields that cluster version 2 lacks, because Apply must read a token alike in every release.
func decodeClaims(payload []byte, claims *LicenseClaims) error {
	type limits struct {
		Quota
		DNSRecords    json.RawMessage `json:"dns_records"`
		JobRunsPerDay json.RawMessage `json:"job_runs_per_day"`
		Backups       json.RawMessage `json:"backups"`
		BackupData    json.RawMessage `json:"backup_data_bytes"`
		Pools         json.RawMessage `json:"pools"`
	}
	decoded := struct {
		*LicenseClaims
		Limits *limits `json:"limits"`
	}{LicenseClaims: claims}
	if err := json.Unmarshal(payload, &decoded); err != nil {
		return err
	}
	if decoded.Limits != nil {
		claims.Limits = &decoded.Limits.Quota
	}
	return nil
}

// SignedBy reports whether the token is unaltered and was signed with the private half of key.
func (t *LicenseToken) SignedBy(key ed25519.PublicKey) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, t.signed, t.signature)
}

// Validate implements Object.
func (l *License) Validate() error {
	var p problems
	l.check(&p, true)
	t, err := ParseLicense(l.Token)
	if p.addErr(err); err == nil && t.Tenant != l.Tenant {
		_ = p.add("token", "was issued to tenant %s, not to %s", t.Tenant, CleanText(l.Tenant, NameLengthMax))
	}
	return p.err()
}

// LicenseRecord is what the cluster remembers of a license, even after it is deleted. Its name is the license's jti.
type LicenseRecord struct {
	Meta
	RevokedAt     time.Time `json:"revoked_at,omitzero"`
	MismatchSince time.Time `json:"mismatch_since,omitzero"` // no node has matched a fingerprint since then
}

// Validate implements Object.
func (*LicenseRecord) Validate() error { return nil }

// State returns the state of a license at a time, and when its grace ends. record may be nil.
func (c *LicenseClaims) State(now time.Time, record *LicenseRecord) (state string, end time.Time) {
	expires := time.Unix(c.Expires, 0).UTC()
	if record != nil && !record.MismatchSince.IsZero() && record.MismatchSince.Before(expires) {
		expires = record.MismatchSince
	}
	switch end = expires.AddDate(0, 0, c.GraceDays); {
	case record != nil && !record.RevokedAt.IsZero():
		return LicenseRevoked, end
	case !now.Before(end):
		return LicenseExpired, end
	case now.Unix() < c.NotBefore:
		return LicensePending, end
	case !now.Before(expires):
		return LicenseGrace, end
	case expires.Sub(now) <= LicenseExpiryWarning:
		return LicenseExpiring, end
	}
	return LicenseActive, end
}

// LicenseUsable reports whether a license in this state allows new use.
func LicenseUsable(state string) bool {
	return slices.Contains([]string{LicenseActive, LicenseExpiring, LicenseGrace}, state)
}

// SameFingerprint reports whether two of the three parts of two machines' fingerprints match. A fingerprint is the hashes of the
// DMI UUID, the board's serial number and the machine ID, separated by dots. A part that a machine lacks is empty.
func SameFingerprint(a, b string) bool {
	x, y, same := strings.Split(a, "."), strings.Split(b, "."), 0
	for i := 0; len(x) == 3 && len(y) == 3 && i < 3; i++ {
		if x[i] == y[i] && len(x[i]) == FingerprintPartLength && strings.Trim(x[i], "0123456789abcdef") == "" {
			same++
		}
	}
	return same >= 2 && len(a) <= 3*FingerprintPartLength+2
}

// FingerprintPartLength is how many hexadecimal digits a part of a fingerprint has.
const FingerprintPartLength = 16
