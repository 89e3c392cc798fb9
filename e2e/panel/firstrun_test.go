//go:build e2e

package panel_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// addWatchdog restarts a node with a supervisor and a simulated watchdog. Its timeouts are long, because the browser shares the CPUs.
func addWatchdog(t *testing.T, n *harness.Node) {
	t.Helper()
	run, err := os.MkdirTemp("/dev/shm", "debvisor-") // the supervisor insists on tmpfs
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(run) })
	text, err := os.ReadFile(n.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	settings := fmt.Sprintf("run_dir = %q\nfailover {\n  profile = \"slow\"\n}\nsim {\n  watchdog = \"10s\"", run)
	if err := os.WriteFile(n.ConfigFile(), []byte(strings.Replace(string(text), "sim {", settings, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.StartProcess(t, filepath.Join(n.Dir, "supervisor.log"), nil, harness.Binary(t), "supervisor", "--config", n.ConfigFile())
	n.Kill()
	n.Start()
	n.Ready(time.Minute)
}

func TestTheChecklistLeadsToAProtectedVM(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{})
	for _, n := range c.Nodes {
		addWatchdog(t, n)
	}
	t.Cleanup(func() { c.Run("vm", "stop", "web", "--force") }) // a supervised guest is a process
	browse(t, c, "firstrun.mjs", shots(t, "firstrun"), "PANEL_FILES="+t.TempDir())
}
