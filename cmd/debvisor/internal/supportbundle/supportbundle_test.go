package supportbundle_test

import (
	"bytes"
	"compress/gzip"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/supportbundle"
)

// leakyCluster quotes private values, and has only some of the routes, like an older release.
func leakyCluster(t *testing.T) supportbundle.Config {
	answers := map[string]string{
		"/v1/cluster":     `{"members": [{"name": "a"}, {"name": "../b"}], "warnings": ["kept-1 https://host.invalid/canary"]}`,
		"/v1/nodes/a/log": `{"lines": ["kept-2: exit status 1: canary", "dvk_ci_` + strings.Repeat("canary", 9) + ` kept-3"]}`,
		"/v1/tasks":       `{"items": [{"verb": "kept-4", "args": {"a": "canary"}, "result": "canary"}], "next": "more"}`,
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, known := answers[r.URL.Path]
		if !known {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			answer = `{"code": "not_found", "message": "https://host.invalid/canary"}`
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	c, err := client.New(client.Config{Addresses: []string{server.URL}, CACert: ca})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return supportbundle.Config{Cluster: c, Dial: func(string) (*client.Client, error) { return nil, errors.New("no route") }}
}

func TestABundleIsRedactedAndNamesItsGaps(t *testing.T) {
	var out bytes.Buffer
	missing, err := supportbundle.Write(t.Context(), &out, leakyCluster(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"cluster/tasks.json", "nodes/", "nodes/a/heap.pprof", "nodes/a/metrics.txt"} {
		if !slices.ContainsFunc(missing, func(m supportbundle.Missing) bool { return m.Path == path }) {
			t.Errorf("%s is not listed as missing", path)
		}
	}
	r, err := gzip.NewReader(&out)
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{"kept-": 4, "canary": 0, "nodes/../": 0} {
		if got := bytes.Count(all, []byte(text)); got != want {
			t.Errorf("the bundle has %q %d times, want %d", text, got, want)
		}
	}
}

func TestAFailedWriteFailsTheBundle(t *testing.T) {
	full := errors.New("disk full")
	r, w := io.Pipe()
	_ = r.CloseWithError(full)
	if _, err := supportbundle.Write(t.Context(), w, leakyCluster(t)); !errors.Is(err, full) {
		t.Errorf("got %v", err)
	}
}
