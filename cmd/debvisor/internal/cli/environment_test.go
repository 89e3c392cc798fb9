package cli

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestAddressesComeFromTheFlagThenTheEnvironment(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flag, env string
		want      []string
	}{
		{"", "", []string{addressDefault}},
		{"", "a:7443, b:7443,", []string{"a:7443", "b:7443"}},
		{"c:7443", "a:7443,b:7443", []string{"c:7443"}},
		{" ,", "a:7443", []string{"a:7443"}},
	} {
		a := newApp(strings.NewReader(""), nil, nil, func(name string) string { return map[string]string{"DEBVISOR_ADDR": tt.env}[name] })
		a.addr = tt.flag
		if got := a.addresses(); !slices.Equal(got, tt.want) {
			t.Errorf("--addr %q, DEBVISOR_ADDR %q: got %v, want %v", tt.flag, tt.env, got, tt.want)
		}
	}
}

func TestTheTimeoutOfRequestsComesFromTheEnvironment(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"": requestTimeout, "2m": 2 * time.Minute, "1s": time.Second} {
		a := newApp(strings.NewReader(""), nil, nil, func(name string) string { return map[string]string{"DEBVISOR_TIMEOUT": text}[name] })
		if got, err := a.timeout(requestTimeout); err != nil || got != want {
			t.Errorf("DEBVISOR_TIMEOUT %q: got %v, %v", text, got, err)
		}
		if got, err := a.timeout(completionTimeout); err != nil || got != completionTimeout {
			t.Errorf("DEBVISOR_TIMEOUT %q lets a shell wait for %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"soon", "15", "-1s", "1ms", "1h"} {
		if got := runIn(t, map[string]string{"DEBVISOR_TIMEOUT": text, "DEBVISOR_KEY": "dvk_test_secret"}, "vm", "list"); got.status == statusDone || !strings.Contains(got.err, "DEBVISOR_TIMEOUT") {
			t.Errorf("DEBVISOR_TIMEOUT %q: status %d: %s", text, got.status, got.err)
		}
	}
}

// TestTheEnvironmentReachesTheCluster looks at the requests of a command: which
// node, which key, which tenant.
func TestTheEnvironmentReachesTheCluster(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var seen []string
	f := newFakeCluster(t, map[string]any{"GET /v1/networks": list(), "GET /v1/nodes": list()})
	inner := f.Config.Handler
	f.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		seen = append(seen, r.URL.Path+" "+r.URL.Query().Get("tenant")+" "+r.Header.Get("Authorization"))
		mu.Unlock()
		inner.ServeHTTP(w, r)
	})
	env := map[string]string{"DEBVISOR_ADDR": f.URL, "DEBVISOR_CACERT": f.caFile, "DEBVISOR_KEY": "dvk_test_secret"}
	for args, want := range map[string]string{
		"network list":               "/v1/networks default Bearer dvk_test_secret",
		"network list --tenant shop": "/v1/networks shop Bearer dvk_test_secret",
		"network list -A":            "/v1/networks * Bearer dvk_test_secret",
		"node list --tenant shop":    "/v1/nodes  Bearer dvk_test_secret",
	} {
		mu.Lock()
		seen = nil
		mu.Unlock()
		if got := runIn(t, env, strings.Fields(args)...); got.status != statusDone {
			t.Errorf("%s: status %d: %s", args, got.status, got.err)
		}
		mu.Lock()
		if !slices.Contains(seen, want) {
			t.Errorf("%s: requests %q, want %q among them", args, seen, want)
		}
		mu.Unlock()
	}
	other := httptest.NewTLSServer(http.NotFoundHandler())
	defer other.Close()
	if got := runIn(t, map[string]string{"DEBVISOR_ADDR": other.URL, "DEBVISOR_CACERT": f.caFile, "DEBVISOR_KEY": "dvk_test_secret"}, "network", "list", "--addr", f.URL); got.status != statusDone {
		t.Errorf("--addr does not win over DEBVISOR_ADDR: status %d: %s", got.status, got.err)
	}
	delete(env, "DEBVISOR_CACERT")
	if got := runIn(t, env, "network", "list"); got.status != statusUnavailable || !strings.Contains(got.err, "CA") {
		t.Errorf("without the CA: status %d: %s", got.status, got.err)
	}
}

// TestProgressSuitsWhereItGoes compares a terminal with a pipe.
func TestProgressSuitsWhereItGoes(t *testing.T) {
	t.Parallel()
	show := func(terminal bool) string {
		var errOut bytes.Buffer
		a := newApp(strings.NewReader(""), nil, &errOut, func(string) string { return "" })
		a.terminal, a.width = terminal, 30
		p := a.progress()
		p.step("copying")
		p.step("copying")
		p.step("task task-0123456789abcdef: running 40 %%")
		p.bytes("upload", 512*api.KiB, api.MiB)
		p.end()
		return errOut.String()
	}
	if got, want := show(false), "copying\ntask task-0123456789abcdef: running 40 %\nupload:  50 % of 1 MiB\n"; got != want {
		t.Errorf("into a pipe: %q, want a line for each step: %q", got, want)
	}
	if got, want := show(true), "\r\x1b[Kcopying\r\x1b[Ktask task-0123456789abcdef: …\r\x1b[Kupload:  50 % of 1 MiB\n"; got != want {
		t.Errorf("on a terminal: %q, want one line that changes: %q", got, want)
	}
}

// TestColoursAreForTerminals looks at a plan.
func TestColoursAreForTerminals(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		terminal bool
		env      map[string]string
		want     string
	}{
		{true, nil, colorCreate + "+ vm default/web" + colorEnd + "\n"},
		{false, nil, "+ vm default/web\n"},
		{true, map[string]string{"NO_COLOR": "1"}, "+ vm default/web\n"},
		{true, map[string]string{"TERM": "dumb"}, "+ vm default/web\n"},
	} {
		var out bytes.Buffer
		a := newApp(strings.NewReader(""), &out, nil, func(name string) string { return tt.env[name] })
		a.terminal = tt.terminal
		a.showChange(&api.Change{Kind: "vm", Key: "default/web", After: []byte("{}")})
		if out.String() != tt.want {
			t.Errorf("terminal %v, %v: got %q, want %q", tt.terminal, tt.env, out.String(), tt.want)
		}
	}
}

// TestLongLinesGoOnBelow wraps at spaces, with the indent that was asked for.
func TestLongLinesGoOnBelow(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		text          string
		limit, indent int
		margin        int
		want          string
	}{
		{"short", 10, 2, 0, "short"},
		{"one two three four", 9, 2, 0, "one two\n  three\n  four"},
		{"one two three four", 9, 0, 4, "one two\n    three\n    four"},
		{"a-word-that-is-too-long for it", 9, 2, 0, "a-word-that-is-too-long\n  for it"},
		{"  indented text", 10, 4, 0, "  indented\n    text"},
		{"no limit at all", 0, 2, 0, "no limit at all"},
	} {
		if got := wrap(tt.text, tt.limit, tt.indent, tt.margin); got != tt.want {
			t.Errorf("wrap(%q, %d, %d, %d) = %q, want %q", tt.text, tt.limit, tt.indent, tt.margin, got, tt.want)
		}
	}
}
