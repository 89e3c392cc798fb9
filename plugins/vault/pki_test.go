package vault_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/fakevault"
	"github.com/debvisor/debvisor/plugins/vault"
)

func roleOf(unit string) string { return "debvisor-" + unit }

// signs has an engine sign what nodes and users need, and checks what comes.
func signs(t *testing.T, pki *vault.PKI) {
	t.Helper()
	ca, err := pki.CA(t.Context())
	if err != nil || !ca.IsCA {
		t.Fatalf("the CA: %v", err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "king"}, DNSNames: []string{"king"}}, key)
	if err != nil {
		t.Fatal(err)
	}
	uri := func(path string) []*url.URL {
		return []*url.URL{{Scheme: "debvisor", Host: "11111111-1111-4111-8111-111111111111", Path: path}}
	}
	for _, want := range []*x509.Certificate{
		{Subject: pkix.Name{CommonName: "node1", OrganizationalUnit: []string{"node"}}, URIs: uri("/node/1"), NotAfter: time.Now().Add(720 * time.Hour),
			DNSNames: []string{"22222222-1111-4111-8111-111111111111", "node1", "localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}},
		{Subject: pkix.Name{CommonName: "ada", OrganizationalUnit: []string{"user"}}, URIs: uri("/user/ada"), NotAfter: time.Now().Add(time.Hour)},
	} {
		der, err := pki.Issue(t.Context(), request, want)
		if err != nil {
			t.Fatalf("%s: %v", want.Subject, err)
		}
		got, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(got.DNSNames)
		slices.Sort(want.DNSNames)
		if got.CheckSignatureFrom(ca) != nil || !key.PublicKey.Equal(got.PublicKey) || got.Subject.CommonName != want.Subject.CommonName ||
			!slices.Equal(got.Subject.OrganizationalUnit, want.Subject.OrganizationalUnit) || len(got.URIs) != 1 || *got.URIs[0] != *want.URIs[0] ||
			!slices.Equal(got.DNSNames, want.DNSNames) || len(got.IPAddresses) != len(want.IPAddresses) || got.NotAfter.Sub(want.NotAfter).Abs() > time.Minute ||
			time.Since(got.NotBefore) < 4*time.Minute {
			t.Errorf("got %s %v %v %v from %v to %v, want %s %v %v %v to %v", got.Subject, got.URIs, got.DNSNames, got.IPAddresses, got.NotBefore, got.NotAfter,
				want.Subject, want.URIs, want.DNSNames, want.IPAddresses, want.NotAfter)
		}
	}
}

func TestAVaultSignsCertificates(t *testing.T) {
	t.Parallel()
	f := fakevault.Start(t)
	pki, err := vault.NewPKI(configOf(f, options{}), "pki", roleOf)
	if err != nil {
		t.Fatal(err)
	}
	signs(t, pki)
	if _, err := pki.Issue(t.Context(), nil, &x509.Certificate{}); err == nil || !strings.Contains(err.Error(), "roles of the PKI engine") ||
		strings.Contains(err.Error(), "canary") {
		t.Errorf("what it refuses: %v", err)
	}
	for text, words := range map[string]string{`{"data":{"certificate":"canary"}}`: "an invalid certificate",
		`{"data":{"certificate":5}}`: "an invalid certificate", `{}`: "no secret at that path",
		`{"data":{"certificate":"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"}}`: "an invalid certificate"} {
		f.Set(func() { f.Strange = says(text) })
		if _, err := pki.CA(t.Context()); err == nil || !strings.Contains(err.Error(), words) || strings.Contains(fmt.Sprint(err), "canary") {
			t.Errorf("%s: %v", text, err)
		}
	}
	f.Set(func() { f.Strange = nil; f.Sealed = true })
	if _, err := pki.CA(t.Context()); api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "sealed") {
		t.Errorf("sealed: %v", err)
	}
	if err := pki.Close(context.Background()); err == nil {
		t.Error("a sealed one took a token back")
	}
}
