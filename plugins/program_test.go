package plugins_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

func bash(t *testing.T, script string) ([]byte, error) {
	return plugins.RunProgram(t.Context(), time.Minute, nil, "/bin/bash", "-c", script)
}

func TestProgramsRunWithinTheirBounds(t *testing.T) {
	t.Parallel()
	out, err := plugins.FeedProgram(t.Context(), time.Minute, "what it reads", "/bin/bash", "-c", `cat; echo "$HOME$USER" >&2`)
	if err != nil || string(out) != "what it reads" {
		t.Errorf("got %q, %v", out, err)
	}
	out, err = bash(t, "env; echo; cat")
	if err != nil || strings.Contains(string(out), "HOME=") || !strings.Contains(string(out), "LC_ALL=C\n") {
		t.Errorf("the environment is %q, %v", out, err)
	}
	out, err = bash(t, "head -c 20M /dev/zero")
	if err != nil || len(out) != 16<<20 {
		t.Errorf("of 20 MiB %d bytes were kept: %v", len(out), err)
	}
}

func TestProgramsThatFailSayWhy(t *testing.T) {
	t.Parallel()
	_, err := bash(t, `printf 'no\x1b[31m room\n%05000d' 7 >&2; exit 3`)
	e, ok := errors.AsType[*plugins.ProgramError](err)
	if !ok || e.Exit != 3 || e.Program != "bash" {
		t.Fatalf("got %v, want exit status 3", err)
	}
	text := plugins.Complaint(err)
	if !strings.HasPrefix(text, "no") || strings.Contains(text, "\x1b") || len(text) > api.TextLengthMax {
		t.Errorf("it complains %q (%d bytes)", text, len(text))
	}
	if _, err := plugins.RunProgram(t.Context(), time.Minute, nil, "/nonexistent/program"); err == nil || plugins.Complaint(context.Canceled) != "" {
		t.Errorf("a program that is not there: %v", err)
	}
}

func TestProgramsEndWithTheirLimitAndContext(t *testing.T) {
	t.Parallel()
	_, err := plugins.RunProgram(t.Context(), 50*time.Millisecond, nil, "/bin/bash", "-c", "exec sleep 60")
	if err == nil || !strings.Contains(err.Error(), "50ms") {
		t.Errorf("beyond its limit: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := plugins.RunProgram(ended, time.Minute, nil, "/bin/bash", "-c", ":"); !errors.Is(err, context.Canceled) {
		t.Errorf("after the end of the context: %v", err)
	}
}

func TestBeginningsKeepNoMoreThanTheirRoom(t *testing.T) {
	t.Parallel()
	b := &plugins.Beginning{Room: 5}
	for _, part := range []string{"abc", "", "def", "ghi"} {
		if n, err := b.Write([]byte(part)); n != len(part) || err != nil {
			t.Errorf("Write of %q: %d, %v", part, n, err)
		}
	}
	if got := string(b.Bytes()); got != "abcde" {
		t.Errorf("kept %q", got)
	}
}

func TestASilentProgramAdvancesByItsIO(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ctx, stop := progress.Watch(ctx, progress.StallLimit, func(r progress.Report) {
		if r.Advanced {
			cancel()
		}
	})
	const script = "for i in {1..120}; do printf %9000s >/dev/null; sleep 1; done"
	_, err := plugins.RunProgram(ctx, progress.UntilStalled, nil, "/bin/bash", "-c", script)
	if err := stop(err); !errors.Is(err, context.Canceled) {
		t.Errorf("no progress was reported: %v", err)
	}
}
