//go:build e2e

package cluster_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestEverySlotRunsOnceWhileLeadersAreKilled(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Args: []string{"--host-commands"}})
	dir := t.TempDir()
	c.Must("job", "schedule", "tick", "--every", "1s", "--overlap", "allow", "--", "sh", "-c", `echo $DEBVISOR_SLOT >>"$0/slots"`, dir)
	c.Must("job", "schedule", "long", "--on", "each", "--timeout", "5m", "--",
		"sh", "-c", `echo before; until [ -e "$0/go" ]; do sleep 0.2; done; echo after; exit 3`, dir)
	c.Must("job", "execute", "long")
	lines := func() []string {
		raw, _ := os.ReadFile(filepath.Join(dir, "slots"))
		return strings.Fields(string(raw))
	}
	for range 4 {
		before := len(lines())
		harness.Until(t, time.Minute, "five more slots ran", func() (bool, string) { return len(lines()) >= before+5, "" })
		leader := c.Leader()
		leader.Kill()
		c.Leader(c.Others(leader)...)
		leader.Start()
		c.Converge(time.Minute, c.Nodes...)
	}
	c.Must("job", "disable", "tick")
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	contains(t, c.Must("job", "logs", "long", "-f"), "node1: before", "node1: after", "node2: after", "node3: after")
	contains(t, c.Must("job", "history", "long"), "exit code 3")
	harness.Until(t, time.Minute, "all runs ended", func() (bool, string) {
		return !strings.Contains(c.Must("job", "list").Stdout, "active"), ""
	})

	var runs []api.JobRun
	decode(t, c.Must("job", "history", "tick", "--limit", "1000", "-o", "json"), &runs)
	ran := map[string]int{}
	for _, slot := range lines() {
		ran[slot]++
	}
	for i, run := range runs {
		count := ran[run.Slot.Format(time.RFC3339)]
		if i > 0 && runs[i-1].Slot.Sub(run.Slot) != time.Second || count > 1 ||
			run.State != api.RunLost && (run.State != api.RunDone || count != 1) {
			t.Errorf("run %d for slot %v is %s and ran %d times: %s", run.Number, run.Slot, run.State, count, run.Reason)
		}
	}
	if len(runs) <= api.JobRunsKept || runs[len(runs)-1].Number != 1 {
		t.Errorf("the history has %d runs", len(runs))
	}
}

func TestAJobRetriesItsSignedWebhook(t *testing.T) {
	t.Parallel()
	key, calls := strings.Repeat("Lm4", 9), atomic.Int32{}
	receiver := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		at, signature, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Debvisor-Signature"), "t="), ",v1=")
		call := calls.Add(1)
		if signature != signed(key, at, body) || !strings.Contains(string(body), fmt.Sprintf(`"attempt":%d`, call)) {
			t.Errorf("call %d is %s, signed with %q", call, body, signature)
		}
		if call == 1 {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	t.Cleanup(receiver.Close)
	write := func(content []byte) string {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	c := harness.Start(t, harness.Options{Nodes: 1})
	ca := write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: receiver.Certificate().Raw}))
	c.Nodes[0].Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\noutbound_ca = %q\n", ca))
	c.Must("secret", "put", "hooks/key", "--file", write([]byte(key)))
	c.Must("job", "schedule", "call", "--action", "webhook", "--url", receiver.URL, "--sign-with", "hooks/key",
		"--attempts", "3", "--retry-delay", "1s")
	c.Must("job", "execute", "call", "--wait")
	if n := calls.Load(); n != 2 {
		t.Errorf("the receiver got %d calls", n)
	}
	c.Must("job", "schedule", "root", "--", "id")
	hasText(t, c.Wants(1, "job", "execute", "root", "--wait").Stderr, "host commands are off")
}
