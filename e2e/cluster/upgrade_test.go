package cluster_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestFrozenExportsAreImported(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	for _, version := range []string{"v1", "v3", "v4", "v5", "v6"} {
		dir := t.TempDir()
		archive := "e2e/compat/testdata/" + version + "/export.tar.gz"
		if r := harness.RunProgram(t, nil, "tar", "--no-same-owner", "-xzf", archive, "-C", dir); r.Status != 0 {
			t.Fatal(r)
		}
		c.Must("vm", "import", dir, "--name", version)
		if r := c.Must("vm", "start", version); !strings.Contains(r.Stdout+r.Stderr, "running") {
			t.Errorf("the VM of %s does not run: %v", version, r)
		}
	}
}
