package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAMissingConfirmationIsAConflict(t *testing.T) {
	t.Parallel()
	f := newFakeCluster(t, map[string]any{"GET /v1/nodes/node1": api.Node{Meta: meta("node1", "")},
		"POST /v1/nodes/node1/failover": api.Plan{}})
	env := map[string]string{"DEBVISOR_KEY": "dvk_test_secret", "DEBVISOR_ADDR": f.URL, "DEBVISOR_CACERT": f.caFile}
	for _, line := range []string{"node confirm-off node1", "node failover node1"} {
		var out bytes.Buffer
		a := newApp(strings.NewReader(""), &out, &out, func(name string) string { return env[name] })
		if status := run(t.Context(), a, strings.Fields(line)); status != statusConflict {
			t.Errorf("%s: status %d: %s", line, status, &out)
		}
	}
}
