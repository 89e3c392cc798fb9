package vault

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// pemMax is how long a certificate is at most, in PEM.
const pemMax = 32 << 10

// PKI has the PKI engine of a Vault or OpenBao sign certificates. The engine has
// one role for each organizational unit that they name. It is safe for concurrent
// use.
type PKI struct {
	store *Store
	mount string
	role  func(unit string) string
}

// NewPKI makes one for the engine at mount. It asks nothing yet.
func NewPKI(c Config, mount string, role func(unit string) string) (*PKI, error) {
	s, err := New(c)
	return &PKI{store: s, mount: mount, role: role}, err
}

// CA is the certificate of the engine's CA now.
func (p *PKI) CA(ctx context.Context) (*x509.Certificate, error) {
	answer, err := p.store.ask(ctx, p.mount+"/cert/ca", nil)
	if err != nil {
		return nil, p.allowed(err, "read on "+p.mount+"/cert/ca")
	}
	return p.certificateIn(answer)
}

// Issue has a certificate signed for the key of a request, with the names and the
// end of the template. What comes of it is for the caller to check.
func (p *PKI) Issue(ctx context.Context, requestDER []byte, want *x509.Certificate) ([]byte, error) {
	body := map[string]any{
		"csr":                  string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: requestDER})),
		"common_name":          want.Subject.CommonName,
		"exclude_cn_from_sans": true,
		"alt_names":            strings.Join(want.DNSNames, ","),
		"ttl":                  time.Until(want.NotAfter).Truncate(time.Second).String(),
		"format":               "pem",
	}
	var uris, ips []string
	for _, u := range want.URIs {
		uris = append(uris, u.String())
	}
	for _, ip := range want.IPAddresses {
		ips = append(ips, ip.String())
	}
	body["uri_sans"], body["ip_sans"] = strings.Join(uris, ","), strings.Join(ips, ",")
	path := p.mount + "/sign/" + p.role(strings.Join(want.Subject.OrganizationalUnit, "-"))
	answer, err := p.store.ask(ctx, path, body)
	if err != nil {
		return nil, p.allowed(err, "update on "+path)
	}
	cert, err := p.certificateIn(answer)
	if err != nil {
		return nil, err
	}
	return cert.Raw, nil
}

// Close gives back what the store has granted.
func (p *PKI) Close(ctx context.Context) error { return p.store.Close(ctx) }

// allowed says what the role of this node needs, where that is what is wrong.
func (p *PKI) allowed(err error, need string) error {
	switch {
	case deniedByPolicy(err):
		return p.store.fail(api.CodeForbidden, "denied this node permission to sign certificates").
			Do("check its role's policy: it needs %s", need)
	case hasStatus(err, http.StatusBadRequest):
		return p.store.fail(api.CodeUnavailable, "refused to sign the certificate").
			Do("check the store's log, and the roles of the PKI engine at %s", p.mount)
	}
	return err
}

func (p *PKI) certificateIn(answer map[string]any) (*x509.Certificate, error) {
	text, _ := answer["certificate"].(string)
	if len(text) <= pemMax {
		if block, _ := pem.Decode([]byte(text)); block != nil && block.Type == "CERTIFICATE" {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				return cert, nil
			}
		}
	}
	return nil, p.store.nonsense("an invalid certificate")
}
