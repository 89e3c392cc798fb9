package cli

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

const injectedFailure = "injected"

// These commands can succeed although one of their requests has failed.
var (
	addsOptionalDetails = []string{"vm show", "vm disk list", "vm snapshot show"}
	warnsOfFailures     = []string{"node show", "doctor", "security scan", "dns zone show shop"}
)

// throughProxy returns the same user behind a proxy, which forwards the requests that intercept does not answer.
func (u *user) throughProxy(t *testing.T, intercept func(http.ResponseWriter, *http.Request) (answered bool)) *user {
	t.Helper()
	ca, err := os.ReadFile(u.env["DEBVISOR_CACERT"])
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	t.Cleanup(transport.CloseIdleConnections)

	node, _, _ := strings.Cut(u.env["DEBVISOR_ADDR"], ",")
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: node})
	forward.Transport = transport
	forward.ErrorLog = log.New(io.Discard, "", 0)
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)

	proxied := &user{t: t, env: maps.Clone(u.env), proxied: true}
	proxied.env["DEBVISOR_ADDR"] = proxy.Listener.Addr().String()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})
	proxied.env["DEBVISOR_CACERT"] = writeIn(t, t.TempDir(), "ca.pem", string(certificate))
	return proxied
}

func answerWithFailure(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusInternalServerError)
	_ = json.NewEncoder(w).Encode(api.Errorf(api.CodeInternal, injectedFailure))
}

// reportsFailedRequests runs a command that changes nothing once for each of its requests, and fails that one and all later ones.
func (u *user) reportsFailedRequests(t *testing.T, name string, line []string) {
	t.Helper()
	const requestsMax = 8
	var remaining atomic.Int64
	var path atomic.Value
	proxied := u.throughProxy(t, func(w http.ResponseWriter, r *http.Request) bool {
		onlyForARemark := r.URL.Path == "/v1/nodes" && r.URL.Query().Has("stale")
		if onlyForARemark || remaining.Add(-1) >= 0 {
			return false
		}
		path.Store(r.URL.Path)
		answerWithFailure(w)
		return true
	})
	for answered := range int64(requestsMax) {
		remaining.Store(answered)
		got := proxied.run(t, line...)
		if remaining.Load() >= 0 {
			return
		}
		if got.status == statusDone && answered > 0 && slices.Contains(addsOptionalDetails, name) {
			continue
		}
		if !strings.Contains(got.out+got.err, injectedFailure) || got.status == statusDone && !slices.Contains(warnsOfFailures, name) {
			t.Errorf("%s hides a failure from request %d on, up to %s: %+v", name, answered+1, path.Load(), got)
		}
	}
}

// listsReportFailedRequests takes the lists of all services, because an empty list would look like good news.
func (u *user) listsReportFailedRequests(t *testing.T) {
	walk(newRoot(), func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "debvisor ")
		_, tested := reading()[name]
		lists := slices.Contains([]string{"list", "status", "health", "report", "inventory", "search"}, cmd.Name())
		if lists && !tested && !strings.HasPrefix(name, "local ") {
			u.reportsFailedRequests(t, name, strings.Fields(name))
		}
	})
}

func TestAStoreWhoseHealthCannotBeReadIsNotCalledAvailable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u = u.throughProxy(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/conditions" {
			return false
		}
		answerWithFailure(w)
		return true
	})
	u.says("backup-store list -o wide", api.ConditionUnknown)
	u.exits(statusError, "backup-store check vault", injectedFailure)
}
