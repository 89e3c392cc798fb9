//go:build e2e

package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestANonVoterServesWhatAVoterServes compares the two on every GET route, so a new route that needs a voter is noticed.
func TestANonVoterServesWhatAVoterServes(t *testing.T) {
	t.Parallel()
	c, voter := startWithOneVoter(t)
	other := c.Others(voter)[0]
	dir := t.TempDir()
	text := certificateTestFile(t, "text", "four plain words here")
	c.Must("vm", "create", "one", "--memory", "128MiB", "--disk", "16MiB", "--node", voter.Name)
	c.Must("secret", "put", "one", "--file", text)
	c.Must("backup-store", "create", "one", "--url", filepath.Join(dir, "store"), "--recovery-key-out", filepath.Join(dir, "key"))
	c.Must("backup", "create", "one", "--store", "one", "--name", "one")
	c.Must("--addr", other.Address, "cluster", "backup", "--out", filepath.Join(dir, "backup"), "--passphrase-file", text)
	peer := startDC(t, "one", 1)
	pairDCs(t, c, peer.Cluster)
	c.Must("--addr", other.Address, "--region", "one", "vm", "create", "far", "--memory", "128MiB")
	c.Must("--addr", other.Address, "--region", "one", "vm", "console", "far", "--replay", "--no-input", "--until", "GUEST-READY")

	get := getter(t, c)
	var document struct{ Paths map[string]map[string]any }
	_, body := get(voter, "/v1/openapi.json")
	if err := json.Unmarshal([]byte(body), &document); err != nil {
		t.Fatal(err)
	}
	fill := strings.NewReplacer("/nodes/{name}", "/nodes/"+voter.Name, "{name}", "one", "{kind}", "vm", "{", "", "}", "")
	for path, methods := range document.Paths {
		if methods["get"] == nil {
			continue
		}
		want, _ := get(voter, fill.Replace(path))
		got, body := get(other, fill.Replace(path))
		if got != want || got != http.StatusOK && strings.Contains(body, "voter") || strings.Contains(body, "only voters can query") {
			t.Errorf("%s: got %d, and %d from a voter: %.300s", path, got, want, body)
		}
	}
	harness.Until(t, time.Minute, "the audit log names the forwarding node", func() (bool, string) {
		r := c.Run("audit", "list", "--object", "secret", "-o", "json")
		return strings.Contains(r.Stdout, "through node "+other.Name), r.String()
	})
}

// getter returns a function that sends a GET with the cluster's key. It reads only bodies that are JSON, because streams do not end.
func getter(t *testing.T, c *harness.Cluster) func(*harness.Node, string) (status int, body string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, c.CAFile())))
	web := http.Client{Timeout: 5 * time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(web.CloseIdleConnections)
	return func(n *harness.Node, path string) (int, string) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+n.Address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+c.Key())
		response, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = response.Body.Close() }()
		if !strings.Contains(response.Header.Get("Content-Type"), "json") {
			return response.StatusCode, ""
		}
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(path, err)
		}
		return response.StatusCode, string(body)
	}
}
