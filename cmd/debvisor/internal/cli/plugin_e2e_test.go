//go:build linux && e2e

package cli

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func pluginTestFile(t *testing.T, name string) string {
	t.Helper()
	raw, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// buildGuidePlugin runs the guide's commands on the shipped example outside the repository, and installs the result.
func buildGuidePlugin(t *testing.T, target string) {
	t.Helper()
	root, _ := filepath.Abs("../../../..")
	_, rest, _ := strings.Cut(pluginTestFile(t, root+"/docs/guide/plugins.md"), "```sh\n")
	build, _, _ := strings.Cut(rest, "```")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", build+`install -D logbook "$0"`, target)
	cmd.Dir = t.TempDir()
	// A new module reads go.mod files that the build of debvisor does not need, so it may have to download them.
	cmd.Env = append(os.Environ(), "DEBVISOR_SOURCE="+root, "GOSUMDB=off")
	writeIn(t, cmd.Dir, "main.go", pluginTestFile(t, root+"/plugins/sdk/example/main.go"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestThePluginOfTheGuideServesJobsAlertsAndMetrics(t *testing.T) {
	t.Parallel()
	dir, u := t.TempDir(), &user{t: t, env: map[string]string{}}
	file := dir + "/plugins/logbook"
	buildGuidePlugin(t, file)
	lines, _ := startDev(t, dir, 2)
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	shared, err := os.MkdirTemp("/tmp", "logbook") // the plugin's user cannot enter t.TempDir
	if err != nil || os.Chmod(shared, 0o777) != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(shared) })
	shows := func(args, text string) {
		t.Helper()
		u.eventually(args+" shows "+text, func() bool { return strings.Contains(u.must(args).out, text) })
	}
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(pluginTestFile(t, file))))
	if out := u.must("plugin files").out; strings.Count(out, sum) != 2 {
		t.Fatalf("the nodes have:\n%s", out)
	}
	u.must("plugin enable logbook --sha256 " + sum)
	shows("plugin list", "2 idle")
	u.exits(statusError, "plugin test logbook -o json", "the setting path is missing")
	u.must("job schedule note --plugin logbook --action note --arg text=hello")
	u.must("alert receiver create book --plugin logbook")
	for _, name := range []string{"node1", "node2"} { // one of them is not the leader
		u.must("node label " + name + " book=" + name)
		u.must("secret put path --file " + writeIn(t, t.TempDir(), "value", shared+"/"+name))
		u.must("plugin enable logbook --set-secret path=path --collect-every 10s --nodes book=" + name)
		u.says("job execute note --wait", "bytes to [secret]")
		u.must("alert test book")
		if got := pluginTestFile(t, shared+"/"+name); !strings.Contains(got, "hello") || !strings.Contains(got, "test message") {
			t.Errorf("%s wrote %q", name, got)
		}
		u.must("plugin test logbook")
		shows("metric query logbook_bytes>0", name)
	}
	u.must("secret put path --file " + writeIn(t, t.TempDir(), "value", shared+"/rotated"))
	u.eventually("a new secret restarts the plugin", func() bool { return fileExists(shared + "/rotated") })

	if err := errors.Join(os.Rename(file, file+"-old"), os.WriteFile(file, []byte("other"), 0o755)); err != nil {
		t.Fatal(err)
	}
	u.exits(statusError, "plugin test logbook -o json", "checksum mismatch")
	u.must("plugin reload logbook")
	shows("why plugin/logbook -o json", "is failed on node2: checksum mismatch")
	if err := os.Rename(file+"-old", file); err != nil {
		t.Fatal(err)
	}
	shows("plugin list", "1 running")
	u.says("plugin show logbook", "1.0.0", "action:note, alerts, metrics")
}
