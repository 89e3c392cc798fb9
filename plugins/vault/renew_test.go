package vault_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/fakevault"
	"github.com/debvisor/debvisor/plugins/vault"
)

// expiring reaches the fake Vault without a network, so that it works in virtual time. A token expires when it was not
// renewed for an hour, which is the TTL that the fake reports.
type expiring struct {
	*fakevault.Vault
	renewed sync.Map // token → time.Time
}

func (e *expiring) RoundTrip(r *http.Request) (*http.Response, error) {
	token := r.Header.Get("X-Vault-Token")
	if at, known := e.renewed.Load(token); known && time.Since(at.(time.Time)) >= time.Hour {
		e.Set(func() { delete(e.Tokens, token) })
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	e.Config.Handler.ServeHTTP(w, r)
	if w.Code == http.StatusOK && strings.HasSuffix(r.URL.Path, "/renew-self") {
		e.renewed.Store(token, time.Now())
	}
	response := w.Result()
	response.Request = r
	return response, nil
}

func (e *expiring) issue(token string) {
	e.Set(func() { e.Tokens[token] = true })
	e.renewed.Store(token, time.Now())
}

// inVirtualTime runs a test with a configuration that authenticates with the token in file.
func inVirtualTime(t *testing.T, test func(t *testing.T, e *expiring, c vault.Config, file *atomic.Value)) {
	t.Helper()
	e := &expiring{Vault: fakevault.Start(t)}
	e.Put("acme/db/root", map[string]any{"password": value})
	synctest.Test(t, func(t *testing.T) {
		var file atomic.Value
		file.Store("hvs.canary-first")
		e.issue("hvs.canary-first")
		test(t, e, configOf(e.Vault, options{
			auth: api.SecretStoreAuth{Method: api.StoreAuthToken, File: "token"}, client: &http.Client{Transport: e},
			credential: func(context.Context) ([]byte, error) { return []byte(file.Load().(string)), nil },
		}), &file)
	})
}

// keepAliveFor renews for that long, and returns what was reported.
func keepAliveFor(t *testing.T, d time.Duration, r vault.Renewer) (reports []error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	vault.KeepAlive(ctx, r, func(err error) { reports = append(reports, err) })
	return reports
}

func TestRenewalKeepsAnUnusedTokenValid(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(c vault.Config) (vault.Renewer, error){
		"secret store": func(c vault.Config) (vault.Renewer, error) { return vault.New(c) },
		"seal":         func(c vault.Config) (vault.Renewer, error) { return vault.NewTransit(c, "transit", "key") },
		"PKI":          func(c vault.Config) (vault.Renewer, error) { return vault.NewPKI(c, "pki", strings.ToLower) },
	} {
		inVirtualTime(t, func(t *testing.T, e *expiring, c vault.Config, _ *atomic.Value) {
			r, err := open(c)
			if err != nil {
				t.Fatal(err)
			}
			if reports := keepAliveFor(t, 24*time.Hour-time.Second, r); len(reports) > 0 {
				t.Errorf("%s: reported %v", name, reports)
			}
			if _, err := mustOpen(t, c).Read(t.Context(), place()); err != nil {
				t.Errorf("%s: after a day and a restart: %v", name, err)
			}
			if _, renewed, _, _ := e.Counts(); renewed != 48 {
				t.Errorf("%s: renewed %d times; want twice an hour", name, renewed)
			}
		})
	}
}

func mustOpen(t *testing.T, c vault.Config) *vault.Store {
	t.Helper()
	s, err := vault.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRenewalFollowsAReplacedToken(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, e *expiring, c vault.Config, file *atomic.Value) {
		time.AfterFunc(10*time.Minute, func() {
			e.issue("hvs.canary-second")
			file.Store("hvs.canary-second")
		})
		keepAliveFor(t, 5*time.Hour, mustOpen(t, c))
		if _, err := mustOpen(t, c).Read(t.Context(), place()); err != nil {
			t.Errorf("the new token after a restart: %v", err)
		}
	})
}

func TestRenewalOutlastsAnOutageAndReportsItOnce(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, e *expiring, c vault.Config, _ *atomic.Value) {
		time.AfterFunc(20*time.Minute, func() { e.Set(func() { e.Sealed = true }) })
		time.AfterFunc(55*time.Minute, func() { e.Set(func() { e.Sealed = false }) })
		s := mustOpen(t, c)
		reports := keepAliveFor(t, 3*time.Hour, s)
		if len(reports) != 2 || api.CodeOf(reports[0]) != api.CodeUnavailable || reports[1] != nil {
			t.Errorf("reported %v; want the failure and the recovery", reports)
		}
		if _, err := s.Read(t.Context(), place()); err != nil {
			t.Error(err)
		}
	})
}

func TestRenewalReportsATokenThatItCannotKeep(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(e *expiring){
		"rejected": func(e *expiring) { clear(e.Tokens) },
		"not renewable": func(e *expiring) {
			ends := time.Now().Add(time.Hour)
			e.Strange = func(w http.ResponseWriter, _ *http.Request) {
				ttl := int(time.Until(ends).Seconds())
				fakevault.Answer(w, http.StatusOK, map[string]any{"data": map[string]any{"ttl": ttl, "renewable": false}})
			}
		},
	} {
		inVirtualTime(t, func(t *testing.T, e *expiring, c vault.Config, _ *atomic.Value) {
			e.Set(func() { change(e) })
			reports := keepAliveFor(t, 10*time.Minute, mustOpen(t, c))
			if len(reports) != 1 || !strings.Contains(reports[0].Error(), want) || strings.Contains(reports[0].Error(), "canary") {
				t.Errorf("reported %v; want %q once", reports, want)
			}
		})
	}
}

func TestRenewalKeepsTheTokenOfALoginAndNeverLogsIn(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, e *expiring, _ vault.Config, _ *atomic.Value) {
		s := open(t, e.Vault, options{client: &http.Client{Transport: e}})
		keepAliveFor(t, time.Hour, s)
		if issued, _, _, _ := e.Counts(); issued != 0 {
			t.Errorf("logged in %d times without a request", issued)
		}
		for range 2 {
			if _, err := s.Read(t.Context(), place()); err != nil {
				t.Fatal(err)
			}
			keepAliveFor(t, 5*time.Hour, s)
		}
		if issued, _, _, _ := e.Counts(); issued != 1 {
			t.Errorf("logged in %d times; want once", issued)
		}
	})
}

func TestRenewalReportsAnExpiredJWT(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, _ *expiring, c vault.Config, file *atomic.Value) {
		c.Store.Auth = api.SecretStoreAuth{Method: api.StoreAuthJWT, Role: "node", File: "jwt"}
		file.Store(fakevault.SecretID)
		s := mustOpen(t, c)
		if _, err := s.Login(t.Context()); err != nil {
			t.Fatal(err)
		}
		claims := fmt.Appendf(nil, `{"exp":%d}`, time.Now().Add(90*time.Minute).Unix())
		file.Store("header." + base64.RawURLEncoding.EncodeToString(claims) + ".signature")
		for hour := range 2 {
			if reports := keepAliveFor(t, time.Hour+time.Second/2, s); len(reports) != hour {
				t.Errorf("hour %d: %v", hour, reports)
			}
		}
	})
}
