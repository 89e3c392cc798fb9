//go:build linux

package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnACMECertificateFromAPrivateAddressNeedsOutboundAllow(t *testing.T) {
	t.Parallel()
	ca := httptest.NewTLSServer(http.NotFoundHandler())
	defer ca.Close()
	lines, _ := startDev(t, t.TempDir(), 1)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	text := fmt.Sprintf("acme_certificate \"panel\" {\nnames = [\"panel.test\"]\ndirectory = %q\naccept_terms = true\n}\n", ca.URL)
	u.must("apply -f " + writeIn(t, t.TempDir(), "panel.hcl", text))
	u.exits(statusError, "acme-cert status panel --wait -o wide", "failed", "outbound_allow", "is not ready")
	u.says("acme-cert list", "panel.test", "http-01")
	u.must("acme-cert renew panel")
	u.says("why acme_certificate/panel -o json", "the renewal failed", "a renewal was requested")
	u.says("acme-cert set panel --email ops@panel.test --plan", `+ email = "ops@panel.test"`)
	u.must("acme-cert delete panel --yes")
	u.says("acme-cert create panel --names panel.test --accept-terms --plan --directory "+ca.URL, `names = ["panel.test"]`)
}
