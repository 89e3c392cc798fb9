// Package certtime explains certificates that a wrong clock can make invalid.
package certtime

import (
	"crypto/x509"
	"errors"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Explain returns an error that names this host's clock, if err is about a certificate that has expired or is not valid yet.
// Otherwise it returns nil. whose names the holder of the certificate.
func Explain(err error, whose string) *api.Error {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	if !ok || invalid.Reason != x509.Expired {
		return nil
	}
	const advice = "correct the clock of this host or of %s, whichever is wrong: timedatectl set-ntp true"
	text := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	now, cert := time.Now(), invalid.Cert
	if now.Before(cert.NotBefore) {
		return api.Errorf(api.CodeUnavailable, "this host's clock shows %s, but the certificate of %s is not valid before %s",
			text(now), whose, text(cert.NotBefore)).Do(advice, whose)
	}
	what := "the certificate"
	renew := "renew the certificate"
	if cert.IsCA {
		what = "the CA certificate"
		renew = "get a current copy of the CA certificate"
	}
	return api.Errorf(api.CodeUnavailable, "this host's clock shows %s, but %s of %s expired at %s",
		text(now), what, whose, text(cert.NotAfter)).Do(advice+"; if both are right, %s", whose, renew)
}
