//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestRefusalsOutliveALostQuorum stops two of three nodes, has the third one
// refuse somebody, and kills it: once there is a quorum again, the journal of
// every node tells of it, and exports of two nodes verify.
func TestRefusalsOutliveALostQuorum(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	var key api.ShownSecret
	if err := json.Unmarshal([]byte(c.Must("key", "create", "ci", "--role", "viewer", "-o", "json").Stdout), &key); err != nil {
		t.Fatal(err)
	}
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "128MiB")
	alone := c.Others(c.Leader())[0]
	refused := func(id string) {
		t.Helper()
		r := harness.Run(t, []string{"DEBVISOR_ADDR=" + alone.Address, "DEBVISOR_CACERT=" + c.CAFile(), "DEBVISOR_KEY=" + key.Key}, "vm", "stop", "web", "--request-id", id)
		if r.Status != 5 {
			t.Fatalf("a viewer stops a VM: %v", r)
		}
	}
	refused("with-quorum")
	if r := c.Must("why-denied", "with-quorum"); !strings.Contains(r.Stdout, "key:ci may not stop vm default/web") || !strings.Contains(r.Stdout, "operator") {
		t.Errorf("why-denied says:\n%s", r.Stdout)
	}
	for _, n := range c.Others(alone) {
		n.Stop()
	}
	refused("without-quorum")
	waiting := filepath.Join(alone.DataDir(), "audit", "*.json")
	harness.Until(t, time.Minute, "the refusal waits on disk", func() (bool, string) {
		files, err := filepath.Glob(waiting)
		return err == nil && len(files) > 0, fmt.Sprint(files, err)
	})
	alone.Kill()
	alone.Gone(time.Minute)
	alone.Start()
	for _, n := range c.Others(alone) {
		n.Continue()
	}
	harness.Until(t, time.Minute, "the journal tells of the refusal", func() (bool, string) {
		r := c.Run("audit", "list", "--request", "without-quorum", "--outcome", "refused", "-o", "json")
		return r.Status == 0 && strings.Contains(r.Stdout, `"key:ci"`) && strings.Contains(r.Stdout, `"default/web"`), r.Stdout + r.Stderr
	})
	harness.Until(t, time.Minute, "nothing waits any more", func() (bool, string) {
		files, err := filepath.Glob(waiting)
		return err == nil && len(files) == 0, fmt.Sprint(files, err)
	})
	dir := t.TempDir()
	for i, n := range c.Nodes[:2] {
		file := filepath.Join(dir, fmt.Sprint("export", i, ".jsonl"))
		c.Must("--addr", n.Address, "audit", "export", file)
		if r := c.Must("audit", "verify", file); !strings.Contains(r.Stdout, "the files are intact") {
			t.Errorf("the export of %s: %v", n.Name, r)
		}
	}
}
