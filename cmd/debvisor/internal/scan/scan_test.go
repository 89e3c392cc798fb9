package scan_test

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/scan"
)

// setup describes a mock cluster: response bodies by path, headers by name, and "ssh KEYWORD". An empty body is refused.
type setup map[string]string

func hardened() setup {
	return setup{"now": "2030-06-01", "anonymous": "401",
		"Strict-Transport-Security": "max-age=31536000", "X-Content-Type-Options": "nosniff", "Cache-Control": "no-store",
		"Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
		"/v1/session":             `{"roles":["auditor"]}`,
		"/v1/config/cluster":      `{}`,
		"/v1/openapi.json":        `{"paths":{"/health/live":{"get":{}},"/v1/vms":{"get":{"security":[{"key":[]}]}}}}`,
		"/v1/nodes":               `[{"name":"n1","network":{"underlay_type":"wireguard"}}]`,
		"/v1/networks":            `[{"name":"lan","driver":"bridge"},{"name":"inside","driver":"nat","span":"cluster"}]`,
		"/v1/users":               `[{"name":"ada","roles":["night"]},{"name":"bot","roles":["admin"],"service":true}]`,
		"/v1/roles":               `[{"name":"night","inherits":["operator"]}]`,
		"/v1/factors":             `[{"name":"ada","confirmed":true}]`,
		"/v1/api_keys":            `[{"name":"admin","role":"admin"}]`,
		"/v1/backup_stores":       `[{"name":"near"},{"name":"far","lock_ns":1}]`,
		"/v1/backup_policies":     `[{"name":"all","all_vms":true,"store":"near","copy_to":"far"}]`,
		"/v1/vms":                 `[{"name":"db","disks":[{"name":"root"}]}]`, "/v1/firewalls": `[]`,
		"ssh permitrootlogin": "no", "ssh passwordauthentication": "no", "ssh kbdinteractiveauthentication": "yes",
		"ssh authenticationmethods": "publickey,keyboard-interactive:pam", "ssh kexalgorithms": "curve25519-sha256",
		"ssh ciphers": "aes256-gcm@openssh.com", "ssh macs": "hmac-sha2-256", "ssh hostkeyalgorithms": "ssh-ed25519",
		"ssh pubkeyacceptedalgorithms": "rsa-sha2-512"}
}

func (s setup) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ssh := setup{}
	for key, value := range s {
		if keyword, ok := strings.CutPrefix(key, "ssh "); ok {
			ssh[keyword] = value
		} else if key[0] >= 'A' && key[0] <= 'Z' {
			w.Header().Set(key, value)
		}
	}
	switch body, set := s[r.URL.Path]; {
	case r.Header.Get("Authorization") == "":
		w.WriteHeader(map[string]int{"200": 200, "302": 302, "401": 401, "429": 429}[s["anonymous"]])
	case !set && r.URL.Path == "/v1/nodes/n1/ssh":
		_ = json.NewEncoder(w).Encode(map[string]any{"installed": true, "settings": ssh})
	case body == "":
		w.WriteHeader(http.StatusForbidden)
	case body[0] == '[':
		_, _ = io.WriteString(w, `{"items":`+body+`}`)
	default:
		_, _ = io.WriteString(w, body)
	}
}

// run scans a hardened mock with some changes, and checks that the scan is harmless.
func run(t *testing.T, changes setup) *scan.Report {
	t.Helper()
	s := hardened()
	maps.Copy(s, changes)
	var anonymous atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path == "/redirected" || r.Header.Get("Authorization") == "" && anonymous.Add(1) >= api.RateMin {
			t.Errorf("unexpected request: %s %s", r.Method, r.URL)
		}
		s.ServeHTTP(w, r)
	}))
	server.TLS, server.Config.ErrorLog = &tls.Config{MinVersion: tls.VersionTLS13}, log.New(io.Discard, "", 0)
	if s["tls"] == "1.2" {
		server.TLS.MinVersion = tls.VersionTLS12
	}
	server.StartTLS()
	defer server.Close()
	c, err := client.New(client.Config{Addresses: []string{server.URL}, Key: "key",
		CACert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Probe(t.Context(), client.Probe{Address: server.URL + "/unconfigured", Path: "/"}); err == nil {
		t.Error("the client probed an address that is not configured")
	}
	now, _ := time.Parse(time.DateOnly, s["now"])
	if s["now"] == "before expiry" {
		now = server.Certificate().NotAfter.Add(-time.Hour)
	}
	report, err := scan.Run(t.Context(), c, now)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func result(r *scan.Report, id string) scan.Result {
	return r.Checks[slices.IndexFunc(r.Checks, func(c scan.Result) bool { return c.ID == id })]
}

type weakness struct{ check, key, wrong, remedied, evidence string }

func weaknesses() []weakness {
	const config = "/v1/config/cluster"
	rule := func(fields string) string { return `[{"name":"x","rules":[{"direction":"ingress",` + fields + `}]}]` }
	key := func(used, expires, more string) string {
		return fmt.Sprintf(`[{"name":"ci","last_used":"%s-01T00:00:00Z","expires":"%s-01T00:00:00Z"%s}]`, used, expires, more)
	}
	fresh := key("2030-05", "2030-07", "")
	return []weakness{
		{"anonymous-routes", "anonymous", "200", "401", "status 200"},
		{"anonymous-routes", "/v1/openapi.json", `{"paths":{"/v1/vms/{name}":{"put":{}}}}`, hardened()["/v1/openapi.json"], "PUT /v1/vms"},
		{"cors", "Access-Control-Allow-Origin", "*", "", "Origin: *"},
		{"cors", config, `{"origins":["https://localhost:5173"]}`, `{"origins":["https://localhost.example.net"]}`, "5173"},
		{"broad-roles", "/v1/roles", rule(`"verbs":["*"],"kinds":["*"]`), rule(`"verbs":["*"],"kinds":["vm"]`), "all kinds"},
		{"broad-roles", "/v1/roles", `[{"inherits":["admin"]}]`, rule(`"effect":"deny","verbs":["*"],"kinds":["*"]`), "inherits admin"},
		{"broad-roles", "/v1/api_keys", key("2030-05", "2030-07", `,"role":"admin","owner":"bot"`),
			key("2030-05", "2030-07", `,"role":"admin","addresses":["10.0.0.0/8"]`), "any address"},
		{"headers", "Strict-Transport-Security", "max-age=0", "max-age=63072000; preload", "max-age=0"},
		{"headers", "X-Content-Type-Options", "", "nosniff", "nosniff"},
		{"headers", "Content-Security-Policy", "default-src 'self' *", hardened()["Content-Security-Policy"], "lacks default-src"},
		{"headers", "Cache-Control", "public", "no-store", "public"},
		{"trusted-proxies", config, `{"trusted_proxies":["::/0"]}`, `{"trusted_proxies":["10.0.0.0/24"]}`, "::/0"},
		{"open-firewalls", "/v1/firewalls", rule(`"ports":["20-25"]`), rule(`"ports":["443"]`), "20-25"},
		{"open-firewalls", "/v1/firewalls", rule(`"groups":["a"],"cidrs":["0.0.0.0/1"]`), rule(`"groups":["a"]`), "all ports"},
		{"unfiltered-vms", "/v1/vms", `[{"nics":[{"network":"lan"}]}]`,
			`[{"nics":[{"network":"lan","firewalls":["web"]},{"network":"inside"}]}]`, "lan"},
		{"overlay-encryption", "/v1/nodes", `[{"name":"n1"}]`, hardened()["/v1/nodes"], "not encrypted on n1"},
		{"tls-version", "tls", "1.2", "1.3", "TLS 1.2"},
		{"tls-certificate", "now", "before expiry", "2030-06-01", "expires at"},
		{"ssh-algorithms", "ssh ciphers", "aes256-ctr,3des-cbc", "aes256-ctr", "ciphers 3des-cbc"},
		{"rate-limits", config, `{"address_rate":1001}`, `{"address_rate":1000}`, "1001"},
		{"rate-limits", "anonymous", "429", "401", "Retry-After"},
		{"mfa", "/v1/factors", `[{"name":"ada"}]`, `[{"name":"ada","confirmed":true}]`, "night"},
		{"stale-keys", "/v1/api_keys", key("2030-01", "2030-07", ""), fresh, "since 2030-01-01"},
		{"stale-keys", "/v1/api_keys", key("2030-05", "2030-05", ""), fresh, "expired"},
		{"stale-keys", "/v1/api_keys", key("2030-05", "2040-01", ""), fresh, "within a year"},
		{"ssh-passwords", "ssh authenticationmethods", "any", "publickey", "kbdinteractiveauthentication yes"},
		{"ssh-passwords", "ssh authenticationmethods", "publickey keyboard-interactive", "publickey", "yes"},
		{"ssh-root", "ssh permitrootlogin", "without-password", "no", "without-password"},
		{"locked-backups", "/v1/backup_stores", `[{"name":"near"}]`, `[{"name":"near","lock_ns":1}]`, "with a lock"},
		{"locked-backups", "/v1/backup_policies", `[{"tenant":"other","all_vms":true,"store":"far"}]`,
			`[{"vm_names":["db"],"store":"far"}]`, "no policy"},
		{"audit-retention", config, `{"journal_retention_ns":86400000000000}`, `{}`, "1d"},
	}
}

func TestEveryCheckFailsAndPassesAfterItsRemedy(t *testing.T) {
	t.Parallel()
	for _, w := range weaknesses() {
		report := run(t, setup{w.key: w.wrong})
		got := result(report, w.check)
		if got.Status != scan.Failed || report.Count(scan.Failed, scan.Low) != 1 || !strings.Contains(got.Findings[0].Evidence, w.evidence) {
			t.Errorf("%+v: want only this failure, got %+v", w, got)
		}
		if report = run(t, setup{w.key: w.remedied}); report.Count(scan.Passed, scan.Low) != len(report.Checks) {
			t.Fatalf("%+v: after the remedy: %+v", w, report)
		}
	}
	for _, c := range run(t, nil).Checks {
		if !slices.ContainsFunc(weaknesses(), func(w weakness) bool { return w.check == c.ID }) {
			t.Errorf("no test makes %s fail", c.ID)
		}
	}
}

func TestMissingEvidenceNeverPasses(t *testing.T) {
	t.Parallel()
	const ssh = "ssh-algorithms ssh-passwords ssh-root"
	const lists = ssh + " broad-roles open-firewalls unfiltered-vms overlay-encryption mfa stale-keys locked-backups"
	for _, c := range []struct {
		changes setup
		unknown string
	}{
		{setup{"anonymous": "302", "Location": "/redirected"}, "anonymous-routes cors headers"},
		{setup{"anonymous": "429", "Retry-After": "1"}, "anonymous-routes cors headers"},
		{setup{"/v1/openapi.json": "<html>"}, "anonymous-routes"},
		{setup{"/v1/config/cluster": ""}, "cors trusted-proxies rate-limits audit-retention"},
		{setup{"/v1/factors": ""}, "mfa"},
		{setup{"/v1/nodes/n1/ssh": ""}, ssh},
		{setup{"/v1/nodes/n1/ssh": `{"error":"unreachable"}`}, ssh},
		{setup{"/v1/nodes/n1/ssh": `{"installed":true}`}, ssh},
		{setup{"/v1/session": `{"roles":["admin"],"tenants":["shop"]}`}, lists},
		{setup{"/v1/session": `{"roles":["auditor"],"owner":"ada"}`}, lists},
		{setup{"/v1/session": `{"roles":["auditor"],"owner":"bot"}`}, ""},
		{setup{"/v1/session": `{"roles":["auditor","x"]}`, "/v1/roles": `[{"name":"x","rules":[{"effect":"deny"}]}]`}, lists},
	} {
		for _, got := range run(t, c.changes).Checks {
			if got.Status == scan.Failed || (got.Status == scan.Unknown) != strings.Contains(c.unknown, got.ID) {
				t.Errorf("%v: got %+v", c.changes, got)
			}
		}
	}
}
