package api

import (
	"slices"
	"strings"
	"time"
)

// KindCertificateState is the kind of CertificateState.
const KindCertificateState = "certificate_state"

var certificateStateKind = describe[CertificateState](
	Kind{Name: KindCertificateState, Plural: "certificate_states", Access: OperatorsRead | AuditorsRead, Since: 2})

// CertificateNamesMax limits the DNS names of an ACME or service certificate.
const CertificateNamesMax = 32

// CertificateState is the status of an acme_certificate, whose name it has, or of a service_certificate on one node, with the
// name CERTIFICATE.NODE.
type CertificateState struct {
	Meta
	Certificate string          `json:"certificate"`                   // name of the acme_certificate or service_certificate
	Node        string          `json:"node,omitzero"`                 // empty for an acme_certificate
	Request     uint64          `json:"request"`                       // changes with each edit, renewal and result; older reports are refused
	Serial      string          `json:"serial,omitzero"`               // of the current certificate, in hexadecimal
	NotAfter    time.Time       `json:"not_after,omitzero"`            // when the current certificate expires
	RenewAt     time.Time       `json:"renew_at,omitzero"`             // time of the next attempt; empty: now
	Failures    int             `json:"failures,omitzero"`             // consecutive failed attempts
	Reason      string          `json:"reason,omitzero" hide:"output"` // why the last attempt failed
	Challenges  []ACMEChallenge `json:"challenges,omitzero"`           // that the nodes answer now
}

// ACMEChallenge is a pending proof of control of a name. It is not secret.
type ACMEChallenge struct {
	Host     string `json:"host"`
	Response string `json:"response"` // the key authorization of RFC 8555: TOKEN.THUMBPRINT
}

// Validate implements Object.
func (s *CertificateState) Validate() error { return nil }

// CertificateKind is the kind of the object that Certificate names.
func (s *CertificateState) CertificateKind() string {
	if s.Node == "" {
		return KindACMECertificate
	}
	return KindServiceCertificate
}

// Status is pending, failed, expired or valid.
func (s *CertificateState) Status(now time.Time) string {
	switch {
	case s.RenewAt.IsZero():
		return "pending"
	case s.Failures > 0:
		return "failed"
	case now.After(s.NotAfter):
		return "expired"
	}
	return "valid"
}

// Summary describes the state in a phrase that begins with its Status.
func (s *CertificateState) Summary(now time.Time) string {
	text := s.Status(now)
	if s.Node != "" {
		text += " on " + s.Node
	}
	if s.Serial != "" {
		text += ", expiry " + s.NotAfter.UTC().Format(time.RFC3339)
	}
	if s.RenewAt.After(now) {
		text += ", next renewal " + s.RenewAt.UTC().Format(time.RFC3339)
	}
	if s.Reason != "" {
		text += ", last error: " + s.Reason
	}
	return text
}

// checkCertificateNames checks DNS names, after plain has removed the patterns that the kind allows.
func checkCertificateNames(p *problems, names []string, hint string, plain func(string) string) {
	if len(names) == 0 || len(names) > CertificateNamesMax {
		_ = p.add("names", "has %d entries", len(names)).Allow("1 to %d", CertificateNamesMax)
		return
	}
	for i, name := range names {
		if !isFQDN(plain(name)) || slices.Contains(names[:i], name) {
			_ = p.add("names", "has %q", CleanText(name, NameLengthMax)).Allow("distinct, fully qualified DNS names in lower case; %s", hint)
		}
	}
}

// isFQDN reports whether name is a DNS name in lower case with at least two labels, and not an IP address.
func isFQDN(name string) bool {
	const nameMax, labelMax = 253, 63
	labels := strings.Split(name, ".")
	return len(name) <= nameMax && len(labels) > 1 && name == strings.ToLower(name) &&
		strings.Trim(labels[len(labels)-1], "0123456789") != "" &&
		!slices.ContainsFunc(labels, func(l string) bool { return len(l) > labelMax || !isHostWord(l, "-") || strings.HasSuffix(l, "-") })
}
