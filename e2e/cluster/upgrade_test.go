package cluster_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestVersion1ExportIsImported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if r := harness.RunProgram(t, nil, "tar", "--no-same-owner", "-xzf", "e2e/compat/testdata/v1/export.tar.gz", "-C", dir); r.Status != 0 {
		t.Fatal(r)
	}
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Must("vm", "import", dir)
	if r := c.Must("vm", "start", "idle"); !strings.Contains(r.Stdout+r.Stderr, "running") {
		t.Errorf("the imported VM does not run: %v", r)
	}
}
