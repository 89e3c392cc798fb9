package api

import "time"

// What a certificate of the cluster's CA proves its holder to be.
const (
	CertificateNode = "node"
	CertificateUser = "user"
)

// ProtocolTrustsCA is what a client of the API offers beside the protocols that
// it speaks (ALPN) to say that it trusts the cluster's own CA, so that it gets
// the node's certificate although the node may have another for browsers.
const ProtocolTrustsCA = "debvisor-ca"

// Bounds of certificates.
const (
	UserCertificateLife    = 7 * 24 * time.Hour  // unless whoever asks for it says otherwise
	UserCertificateLifeMax = 90 * 24 * time.Hour //
	UserCertificateLifeMin = time.Minute
	CertificatesPerUserMax = 16     // that are good at a time
	CertificatesMax        = 100000 // that have not expired, of all
	CertificateRequestMax  = 8 << 10
)

// Certificate is a record of a certificate that the cluster's CA issued, kept until it expires. Its name is the serial number
// in hexadecimal. Only the holder has the certificate and its private key.
type Certificate struct {
	Meta
	Role      string    `json:"role"`              // node or user
	Subject   string    `json:"subject"`           // ID of the node, or name of the user
	Node      string    `json:"node,omitzero"`     // name of the node
	KeyHash   string    `json:"key_hash,omitzero"` // SHA-256 of its public key (SubjectPublicKeyInfo), hexadecimal
	NotAfter  time.Time `json:"not_after"`
	RevokedAt time.Time `json:"revoked_at,omitzero"` // time of revocation
	Reason    string    `json:"reason,omitzero"`     // why it was revoked
	By        string    `json:"by,omitzero"`         // user or key that requested it
}

// Validate implements Object.
func (c *Certificate) Validate() error {
	var p problems
	c.check(&p, false)
	checkOneOf(&p, "role", c.Role, CertificateNode, CertificateUser)
	checkText(&p, "subject", c.Subject, NameLengthMax)
	checkText(&p, "node", c.Node, NameLengthMax)
	checkText(&p, "reason", c.Reason, TextLengthMax)
	checkText(&p, "by", c.By, TextLengthMax)
	if c.KeyHash != "" && len(c.KeyHash) != 64 {
		p.add("key_hash", "has %d characters", len(c.KeyHash)).Allow("64 hexadecimal digits")
	}
	if c.NotAfter.IsZero() {
		p.add("not_after", "is missing").Allow("a time")
	}
	return p.err()
}

// Good reports whether it proves something at a time.
func (c *Certificate) Good(now time.Time) bool {
	return c.RevokedAt.IsZero() && now.Before(c.NotAfter)
}

// IssuedCertificate is the answer to somebody who asked for a certificate.
type IssuedCertificate struct {
	Name        string    `json:"name"` // serial number
	User        string    `json:"user"`
	Certificate string    `json:"certificate"` // PEM
	NotAfter    time.Time `json:"not_after"`
}

// RenewArgs are the arguments of a task of verb TaskRenew.
type RenewArgs struct {
	Node string `json:"node"`
}

// Validate refuses what names no node.
func (a *RenewArgs) Validate() error {
	if err := CheckName("node", a.Node); err != nil {
		return err
	}
	return nil
}
