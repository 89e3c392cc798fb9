package cli

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestWithoutQuorumReadsShowTheLastKnownStateAndFail(t *testing.T) {
	t.Parallel()
	web := api.VM{Meta: meta("web", "default"), CPUs: 1, MemoryBytes: api.GiB}
	node := api.Node{Meta: meta("node1", "")}
	f := newFakeCluster(t, map[string]any{"GET /v1/vms": list(web), "GET /v1/vms/web": web, "GET /v1/instances": list(),
		"GET /v1/nodes": list(node), "GET /v1/nodes/node1": node, "GET /v1/cluster": api.ClusterStatus{},
		"GET /v1/why/vm/web": api.Explanation{Kind: api.KindVM, Key: "default/web"}})
	answers := f.Config.Handler
	f.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(api.HeaderLastKnown) != "true" || r.URL.Query().Has("min_index") || r.URL.Path == "/v1/fates" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		w.Header().Set(api.HeaderLastKnown, time.Now().Add(-5*time.Hour).UTC().Format(time.RFC3339))
		answers.ServeHTTP(w, r)
	})
	env := map[string]string{"DEBVISOR_KEY": "dvk_test_secret", "DEBVISOR_ADDR": f.URL, "DEBVISOR_CACERT": f.caFile}
	for line, shows := range map[string]string{"vm list": "web", "vm list -o json": "web", "node list": "node1", "vm show web": "web",
		"why vm/web": "web", "vm show newer": ""} {
		var out, errOut bytes.Buffer
		a := newApp(strings.NewReader(""), &out, &errOut, func(name string) string { return env[name] })
		status := run(t.Context(), a, strings.Fields(line))
		if status != statusUnavailable || !strings.Contains(out.String(), shows) || !strings.Contains(errOut.String(), "5h") {
			t.Errorf("%s: status %d, output %q, errors %q", line, status, &out, &errOut)
		}
	}
}

func TestAlertsWithoutQuorumAreNoSuccess(t *testing.T) {
	t.Parallel()
	f := newFakeCluster(t, map[string]any{"GET /v1/alerting": map[string]any{"stale": true}})
	env := map[string]string{"DEBVISOR_KEY": "dvk_test_secret", "DEBVISOR_ADDR": f.URL, "DEBVISOR_CACERT": f.caFile}
	var out bytes.Buffer
	a := newApp(strings.NewReader(""), &out, &out, func(name string) string { return env[name] })
	if status := run(t.Context(), a, []string{"alert", "list"}); status != statusUnavailable {
		t.Errorf("status %d: %s", status, &out)
	}
}
