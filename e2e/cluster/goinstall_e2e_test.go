//go:build e2e

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/release"
)

// TestGoInstallGivesAWorkingBinary installs the last commit from a local git repository that stands in for the public one.
func TestGoInstallGivesAWorkingBinary(t *testing.T) {
	t.Parallel()
	const module, version = "github.com/debvisor/debvisor", "v0.9.9"
	dir, env := t.TempDir(), os.Environ()
	output := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env = dir, env
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	must := func(args ...string) string {
		t.Helper()
		out, err := output(args...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return out
	}
	if _, err := output("git", "-C", harness.Root(t), "rev-parse", "HEAD"); err != nil {
		t.Skip("requires a git checkout")
	}
	must("git", "clone", "--quiet", "--bare", harness.Root(t), "origin")
	must("git", "-C", "origin", "tag", "--force", version)
	// The module cache is a new one, so that the made-up version is not left in the user's.
	proxy := "file://" + must("go", "env", "GOMODCACHE") + "/cache/download," + must("go", "env", "GOPROXY")
	env = append(env, "GOBIN="+dir, "GOMODCACHE="+filepath.Join(dir, "modules"), "GOPROXY="+proxy, "GONOPROXY="+module, "GOSUMDB=off",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+dir+"/origin.insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"GIT_ALLOW_PROTOCOL=file")
	must("go", "install", "-modcacherw", module+"/cmd/debvisor@"+version)

	binary := filepath.Join(dir, "debvisor")
	hasText(t, must(binary, "version"), "debvisor "+release.Version(), "the web panel", "the standalone supervisor")
	hasText(t, must(binary, "doctor", "--witness", "--data-dir", dir, "--listen", "127.0.0.1:0", "-o", "json"), "built without the web panel")
	c := harness.Start(t, harness.Options{Nodes: 1, Program: []string{binary}})
	c.Must("vm", "create", "web", "--memory", "64MiB")
	contains(t, c.Must("vm", "list"), "running")
	contains(t, c.Must("version", "--server"), "node1: debvisor "+release.Version())
}

func hasText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
