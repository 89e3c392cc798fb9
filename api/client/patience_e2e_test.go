//go:build e2e

package client_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// TestTheClientGivesUpSoonWhereNobodyLeads sends requests with much time to
// clusters that cannot answer them.
func TestTheClientGivesUpSoonWhereNobodyLeads(t *testing.T) {
	t.Parallel()
	refusing := func(code api.Code) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { refuse(w, http.StatusServiceUnavailable, code) }
	}
	for name, c := range map[string]struct {
		handlers []http.HandlerFunc // nil: nobody listens there
		timeout  time.Duration
		soon     bool // within hopeless, or only when the time is over
		want     api.Code
	}{
		"nobody leads":            {[]http.HandlerFunc{refusing(api.CodeNoLeader), refusing(api.CodeNoLeader)}, 10 * time.Minute, true, api.CodeNoLeader},
		"nobody listens":          {[]http.HandlerFunc{nil, nil}, 10 * time.Minute, true, api.CodeUnavailable},
		"one listens, none leads": {[]http.HandlerFunc{nil, refusing(api.CodeNoLeader)}, 10 * time.Minute, true, api.CodeNoLeader},
		"one may serve again":     {[]http.HandlerFunc{refusing(api.CodeNoLeader), refusing(api.CodeUnavailable)}, hopeless + 5*time.Second, false, api.CodeUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := client.Config{Key: "dvk_test_secret", Timeout: c.timeout}
			for _, h := range c.handlers {
				s := serve(t, func(w http.ResponseWriter, r *http.Request) { h(w, r) })
				cfg.CACert = append(cfg.CACert, certificate(s.Certificate())...)
				cfg.Addresses = append(cfg.Addresses, s.URL)
				if h == nil {
					s.Close()
				}
			}
			conn, err := client.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(conn.Close)
			began := time.Now()
			_, _, err = client.Resource[api.VM](conn, api.KindVM).Get(t.Context(), "default", "web", client.ReadOptions{})
			took := time.Since(began)
			if code := api.CodeOf(err); code != c.want && (c.soon || code != api.CodeNoLeader) {
				t.Errorf("got %v (%s), want %s", err, code, c.want)
			}
			if gaveUp := took < c.timeout-time.Second; took < hopeless || gaveUp != c.soon {
				t.Errorf("it gave up after %v of %v, want within %v more or less: %v", took, c.timeout, hopeless, c.soon)
			}
		})
	}
}
