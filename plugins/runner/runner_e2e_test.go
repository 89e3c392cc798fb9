//go:build e2e && linux

package runner_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/runner"
)

type cancelOnWrite struct{ cancel func() }

func (c cancelOnWrite) Write(p []byte) (int, error) { c.cancel(); return len(p), nil }

// The stop can reach timeout(1) before that knows its child, which is then killed without running its trap.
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
