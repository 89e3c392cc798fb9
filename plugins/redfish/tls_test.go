package redfish_test

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/fakeboard"
)

// withNegativeSerial sets the sign bit of the certificate's serial number. A pinned certificate needs no valid signature.
func withNegativeSerial(t *testing.T, cert tls.Certificate) tls.Certificate {
	t.Helper()
	parsed, err := x509.ParseCertificate(cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	der := bytes.Clone(parsed.Raw)
	at := bytes.Index(der, parsed.SerialNumber.Bytes())
	if der[at-1] == 0 { // padding before a serial number whose first bit is set
		at--
	}
	der[at] = 0x80
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: cert.PrivateKey}
}

func TestTLSFailuresNameTheirCause(t *testing.T) {
	t.Parallel()
	good := fakeboard.StartRedfish(t, fakeboard.NewMachine(nil)).TLS.Certificates[0]
	for want, config := range map[string]*tls.Config{
		"RSA key exchange": {Certificates: []tls.Certificate{good}, MaxVersion: tls.VersionTLS12,
			CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_GCM_SHA256}},
		"TLS 1.2":                {Certificates: []tls.Certificate{good}, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11},
		"negative serial number": {Certificates: []tls.Certificate{withNegativeSerial(t, good)}},
		"is malformed":           {Certificates: []tls.Certificate{{Certificate: [][]byte{[]byte("junk")}, PrivateKey: good.PrivateKey}}},
	} {
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return config, nil }}
		server.StartTLS()
		t.Cleanup(server.Close)
		at := netip.MustParseAddrPort(server.Listener.Addr().String())
		for _, fingerprint := range []string{"", fmt.Sprintf("%x", sha256.Sum256(config.Certificates[0].Certificate[0]))} {
			_, err := way(t, at, fingerprint, fakeboard.Password).Power(t.Context())
			if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), want) {
				t.Errorf("fingerprint %q: got %v, want %q", fingerprint, err, want)
			}
		}
	}
}
