package cluster

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Issuer is a CA outside of the cluster that signs its certificates, chosen when
// the cluster is made. Calls block until there is an answer or ctx ends. What it
// answers is not trusted, but checked.
type Issuer interface {
	// CA is its certificate as of now.
	CA(ctx context.Context) (*x509.Certificate, error)
	// Issue signs a certificate for the key of a request (DER), whose names and
	// end the template has. The names in the request count for nothing.
	Issue(ctx context.Context, requestDER []byte, want *x509.Certificate) (der []byte, err error)
}

// Limits of a CA outside.
const (
	issuerTimeout = 30 * time.Second // for the first certificates
	issuedLifeMin = 10 * time.Minute // of a certificate; a node needs time to get the next one
)

// outsideAuthority is the CA of a new cluster that another one signs for. Its key
// is with that one; the key here seals a place that nothing ever opens for signing.
func outsideAuthority(issuer Issuer) (*authority, error) {
	ctx, cancel := context.WithTimeout(context.Background(), issuerTimeout)
	defer cancel()
	cert, err := issuer.CA(ctx)
	if err != nil {
		return nil, err
	}
	if left := time.Until(cert.NotAfter); !cert.IsCA || left < CertificateLife {
		return nil, api.Errorf(api.CodeInvalid, "the external CA's certificate is not a CA certificate, or expires too soon (in %v)",
			left.Round(time.Hour)).Allow("a CA certificate that is valid for at least another %v", CertificateLife)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create key: %w", err)
	}
	return &authority{cert: cert, key: key, issuer: issuer}, nil
}

// outside reports whether the CA's key is not the one that voters hold.
func (a *authority) outside() bool {
	pub, ok := a.key.Public().(*ecdsa.PublicKey)
	return !ok || !pub.Equal(a.cert.PublicKey)
}

// ask has the CA outside sign, and refuses what is not what was asked for.
func (a *authority) ask(ctx context.Context, request *x509.CertificateRequest, want *x509.Certificate) ([]byte, error) {
	if a.issuer == nil {
		return nil, errNoIssuer()
	}
	der, err := a.issuer.Issue(ctx, request.Raw, want)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "the external CA did not issue a certificate")
	}
	wrong := func(what string) error {
		return api.Errorf(api.CodeUnavailable, "the external CA issued a certificate %s", what).
			Do("check the CA's role for this cluster's certificates")
	}
	role := want.Subject.OrganizationalUnit[0]
	if _, err := newTrust(want.URIs[0].Host, a.cert).holderOf([]*x509.Certificate{cert}, role); err != nil {
		return nil, wrong("that fails verification: " + err.Error())
	}
	switch left := time.Until(cert.NotAfter); {
	case *cert.URIs[0] != *want.URIs[0]:
		return nil, wrong("for a different identity")
	case !bytes.Equal(cert.RawSubjectPublicKeyInfo, request.RawSubjectPublicKeyInfo):
		return nil, wrong("for a different key")
	case left < min(issuedLifeMin, time.Until(want.NotAfter)-time.Minute):
		return nil, wrong(fmt.Sprintf("that is valid for %v; the minimum is %v", left.Round(time.Second), issuedLifeMin))
	case cert.NotAfter.After(want.NotAfter.Add(time.Minute)):
		return nil, wrong("that is valid for longer than requested")
	}
	for _, host := range want.DNSNames {
		if cert.VerifyHostname(host) != nil {
			return nil, wrong("without the name " + host)
		}
	}
	for _, ip := range want.IPAddresses {
		if cert.VerifyHostname(ip.String()) != nil {
			return nil, wrong("without the address " + ip.String())
		}
	}
	return der, nil
}

func errNoIssuer() error {
	return api.Errorf(api.CodeUnavailable, "this cluster uses an external CA, but this node is not configured for it").
		Do("add the pki block to agent.hcl on every voter")
}

// issuing is the CA as this node can have it sign: with its key, which voters hold,
// or by asking it.
func (s *Server) issuing() (*authority, error) {
	a, err := s.authority()
	if err == nil && a.outside() && s.cfg.Issuer == nil {
		return nil, errNoIssuer()
	}
	return a, err
}
