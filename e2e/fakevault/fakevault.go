// Package fakevault is a Vault for tests: it speaks the real API over TLS as far
// as debvisor asks, and does on order what no Vault should.
package fakevault

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// leaseSeconds is how long a token is good for.
const leaseSeconds = 3600

// Vault is one as far as debvisor asks it: it speaks the real API over TLS,
// and does on order what no Vault should.
type Vault struct {
	*httptest.Server

	ca *authority // of its PKI engine

	mu      sync.Mutex // guards the rest, of which the exported are for Set
	values  map[string][]map[string]any
	written map[string]time.Time // of the newest versions
	wrapped []any                // what its transit engine has encrypted
	Tokens  map[string]bool      // that are good
	issued  int
	renewed int
	revoked int
	asked   int              // requests for values and versions
	lease   int              // seconds of what is issued
	Sealed  bool             // it says that it is sealed
	Strange http.HandlerFunc // answers everything, if set
}

// SecretID is what proves somebody to it, as a secret ID of AppRole or as a JWT.
const SecretID = "canary-secret-id"

// Start runs a Vault on the loopback network until the test ends.
func Start(t testing.TB) *Vault {
	t.Helper()
	ca, err := newAuthority()
	if err != nil {
		t.Fatal(err)
	}
	f := &Vault{ca: ca, values: map[string][]map[string]any{}, Tokens: map[string]bool{}, lease: leaseSeconds,
		written: map[string]time.Time{}}
	f.Server = httptest.NewTLSServer(http.HandlerFunc(f.serve))
	t.Cleanup(f.Close)
	return f
}

func (f *Vault) serve(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	strange, sealed := f.Strange, f.Sealed
	f.mu.Unlock()
	if strange != nil {
		strange(w, r)
		return
	}
	if sealed {
		Answer(w, http.StatusServiceUnavailable, map[string]any{"errors": []string{"Vault is sealed"}})
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	var body map[string]any
	_ = json.NewDecoder(r.Body).Decode(&body)
	if path == "sys/seal-status" {
		Answer(w, http.StatusOK, map[string]any{"type": "shamir", "initialized": true})
		return
	}
	if path == "auth/approle/login" || path == "auth/jwt/login" {
		f.login(w, body)
		return
	}
	token := r.Header.Get("X-Vault-Token")
	if !f.Tokens[token] {
		Answer(w, http.StatusForbidden, map[string]any{"errors": []string{"permission denied: canary " + token}})
		return
	}
	switch {
	case path == "auth/token/renew-self":
		f.renewed++
		f.grant(w, token)
	case path == "auth/token/revoke-self":
		f.revoked++
		delete(f.Tokens, token)
		w.WriteHeader(http.StatusNoContent)
	case path == "auth/token/lookup-self":
		Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"ttl": f.lease, "renewable": true}})
	case strings.HasPrefix(path, "transit/"):
		f.transit(w, path, body)
	case strings.HasPrefix(path, "pki/"):
		f.pki(w, path, body)
	default:
		f.kv(w, path, body)
	}
}

// transit encrypts by keeping a text and giving a number for it.
func (f *Vault) transit(w http.ResponseWriter, path string, body map[string]any) {
	if strings.HasPrefix(path, "transit/encrypt/") {
		f.wrapped = append(f.wrapped, body["plaintext"])
		Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"ciphertext": fmt.Sprintf("vault:v1:%d", len(f.wrapped))}})
		return
	}
	var n int
	if _, err := fmt.Sscanf(fmt.Sprint(body["ciphertext"]), "vault:v1:%d", &n); err != nil || n < 1 || n > len(f.wrapped) {
		Answer(w, http.StatusBadRequest, map[string]any{"errors": []string{"invalid ciphertext"}})
		return
	}
	Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"plaintext": f.wrapped[n-1]}})
}

func (f *Vault) login(w http.ResponseWriter, body map[string]any) {
	if body["secret_id"] != SecretID && body["jwt"] != SecretID {
		Answer(w, http.StatusBadRequest, map[string]any{"errors": []string{fmt.Sprintf("invalid secret id %v", body)}})
		return
	}
	f.issued++
	token := fmt.Sprintf("hvs.canary-token-%d", f.issued)
	f.Tokens[token] = true
	f.grant(w, token)
}

func (f *Vault) grant(w http.ResponseWriter, token string) {
	Answer(w, http.StatusOK, map[string]any{"auth": map[string]any{"client_token": token, "lease_duration": f.lease, "renewable": true}})
}

func (f *Vault) kv(w http.ResponseWriter, path string, body map[string]any) {
	f.asked++
	at, data := strings.CutPrefix(path, "secret/data/debvisor/")
	if !data {
		at = strings.TrimPrefix(path, "secret/metadata/debvisor/")
	}
	versions := f.values[at]
	switch {
	case strings.HasPrefix(at, "forbidden/"):
		Answer(w, http.StatusForbidden, map[string]any{"errors": []string{"1 error occurred: permission denied"}})
	case body != nil:
		if options, _ := body["options"].(map[string]any); options["cas"] != float64(len(versions)) {
			Answer(w, http.StatusBadRequest, map[string]any{"errors": []string{"check-and-set parameter did not match the current version"}})
			return
		}
		values, _ := body["data"].(map[string]any)
		f.add(at, values)
		Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"version": len(f.values[at])}})
	case len(versions) == 0:
		Answer(w, http.StatusNotFound, map[string]any{"errors": []string{}})
	case !data:
		Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"current_version": len(versions)}})
	default:
		about := map[string]any{"version": len(versions), "deletion_time": "", "destroyed": false, "created_time": f.written[at]}
		values := versions[len(versions)-1]
		if values == nil {
			Answer(w, http.StatusNotFound, map[string]any{"data": map[string]any{"data": nil, "metadata": about}})
			return
		}
		Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"data": values, "metadata": about}})
	}
}

// Answer writes an answer as a Vault does.
func Answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}

// Put makes a version of what is at TENANT/PATH; nil values are one that was
// deleted.
func (f *Vault) Put(at string, values map[string]any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.add(at, values)
}

func (f *Vault) add(at string, values map[string]any) {
	f.values[at] = append(f.values[at], values)
	f.written[at] = time.Now()
}

// Newest is what is at TENANT/PATH now, and how many versions there were.
func (f *Vault) Newest(at string) (values map[string]any, versions int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if versions = len(f.values[at]); versions > 0 {
		values = f.values[at][versions-1]
	}
	return values, versions
}

// Set changes how it behaves.
func (f *Vault) Set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// Counts is how often it gave tokens, renewed and revoked them, and was asked
// for values.
func (f *Vault) Counts() (issued, renewed, revoked, asked int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.issued, f.renewed, f.revoked, f.asked
}

// CA is the certificate that it shows, PEM.
func (f *Vault) CA() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.Certificate().Raw}))
}
