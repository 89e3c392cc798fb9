//go:build e2e

package panel_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAnAlertIsDiagnosedAndItsProposalApprovedAndUndone(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	const password = "canary tramway olive quartz"
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("user", "create", "ada", "--role", "viewer")
	c.Must("user", "create", "kim", "--role", "developer", "--tenant-only", "default")
	for _, name := range []string{"ada", "kim"} {
		c.Must("user", "password", name, "--password-file", file)
	}
	c.Must("system", "config", "--evaluate-every", "1s")
	c.Must("vm", "create", "cache", "--memory", "8GiB", "--disk", "8MiB")
	c.Must("vm", "create", "shop", "--memory", "6GiB", "--off")
	c.Must("vm", "set", "shop", "--memory", "60GiB")
	c.Must("vm", "start", "shop", "--no-wait")
	c.Must("job", "schedule", "nightly", "--action", "snapshot", "--vms", "app=db")
	browse(t, c, "runbooks.mjs", shots(t, "runbooks"), "PANEL_FIRST="+password)
}
