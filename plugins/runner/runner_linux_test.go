package runner_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/ha/cgroup"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/runner"
)

func shell(text string) plugins.Command {
	return plugins.Command{ID: "test", Argv: []string{"sh", "-c", text}, Timeout: time.Minute}
}

func run(t *testing.T, c plugins.Command) (plugins.CommandResult, string) {
	t.Helper()
	result, output, err := plugins.RunCommand(t.Context(), runner.New(runner.Config{Dir: t.TempDir()}), c)
	if err != nil {
		t.Fatal(err)
	}
	return result, string(output)
}

func TestArgumentsVariablesAndInputStayText(t *testing.T) {
	const odd = "it's $(id) `id` \"x\" \\ %s\n*"
	t.Setenv("AGENT_ONLY", "1")
	c := shell(`printf '%s|%s|%s|' "$0" "$p" "$AGENT_ONLY"; cat >&2; exit 124`)
	c.Argv, c.Env, c.Stdin = append(c.Argv, odd), []string{"p=" + odd}, []byte("input")
	if result, output := run(t, c); result != (plugins.CommandResult{Exit: 124}) || output != odd+"|"+odd+"||input" {
		t.Errorf("got %+v, %q", result, output)
	}
	c.Argv = []string{"no-such-program"}
	if result, output := run(t, c); result.Exit != 127 || !strings.Contains(output, "no-such-program") {
		t.Errorf("got %+v, %q", result, output)
	}
}

func TestACommandRunsAsItsUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	c := shell("id -un")
	c.User = "nobody"
	if _, output := run(t, c); output != "nobody\n" {
		t.Errorf("ran as %q", output)
	}
}

func TestATimeoutEndsACommandThatIgnoresSIGTERMAndFloods(t *testing.T) {
	t.Parallel()
	c := shell("trap '' TERM; while :; do head -c 100000 /dev/zero; sleep 0.2; done")
	c.Timeout = time.Second
	if result, _ := run(t, c); !result.TimedOut {
		t.Errorf("got %+v", result)
	}
}

func TestAProcessThatLeavesItsSessionIsKilled(t *testing.T) {
	dir, err := cgroup.Make("debvisor-runner-probe")
	if err != nil {
		t.Skip("requires a writable cgroup v2 hierarchy")
	}
	_ = cgroup.Remove(dir)
	_, output := run(t, shell("setsid sh -c 'sleep 600 & echo $!'"))
	if stat, _ := os.ReadFile("/proc/" + strings.TrimSpace(output) + "/cmdline"); output == "" || len(stat) > 0 {
		t.Errorf("process %q still runs: %q", output, stat)
	}
}

type cancelOnWrite struct{ cancel func() }

func (c cancelOnWrite) Write(p []byte) (int, error) { c.cancel(); return len(p), nil }

func TestACommandOutlivesItsRunner(t *testing.T) {
	config := runner.Config{Dir: t.TempDir()}
	first, second := runner.New(config), runner.New(config)
	c := shell("trap 'echo after; exit 3' TERM; echo before; while :; do sleep 0.1; done 2>/dev/null")
	c.Env = []string{"TOKEN=hidden"}
	ctx, cancel := context.WithCancel(t.Context())
	if err := first.Start(ctx, c); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Wait(ctx, c.ID, cancelOnWrite{cancel}); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if script, err := os.ReadFile(filepath.Join(config.Dir, c.ID, "script")); err != nil || len(script) > 0 {
		t.Errorf("the script is still there: %v", err)
	}
	if second.Start(t.Context(), c) == nil {
		t.Error("the command started twice")
	}
	if err := second.Stop(c.ID); err != nil {
		t.Fatal(err)
	}
	var output bytes.Buffer
	if result, err := second.Wait(t.Context(), c.ID, &output); err != nil || result.Exit != 3 {
		t.Errorf("got %+v, %v, %q", result, err, &output)
	}
	if err := second.Forget(c.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Wait(t.Context(), c.ID, io.Discard); !errors.Is(err, plugins.ErrCommandLost) {
		t.Errorf("a forgotten command: %v", err)
	}
}
