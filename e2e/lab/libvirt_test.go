//go:build lab

package lab_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/lab"
)

func TestNodesAreIsolatedAndRestart(t *testing.T) {
	t.Parallel()
	l := lab.StartLibvirt(t, 2)
	first, second := l.Nodes()[0], l.Nodes()[1]
	if err := first.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := second.Restart(t.Context()); err != nil {
		t.Fatalf("the second node suffers from the first one's end: %v", err)
	}
	if err := first.Restart(t.Context()); err != nil {
		t.Fatalf("restart after kill: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(l.Dir()); !os.IsNotExist(err) {
		t.Fatalf("the directory is left: %v", err)
	}
}

// TestADaemonThatCrashesIsStartedAgainAndSaid: a test goes on as a host would,
// and what happened is in its log, and at the end of all tests.
func TestADaemonThatCrashesIsStartedAgainAndSaid(t *testing.T) {
	t.Parallel()
	log := &logged{TB: t}
	l := lab.StartLibvirt(log, 1)
	n := l.Nodes()[0]
	inside, err := os.ReadFile(filepath.Join(n.Dir, "daemon"))
	if err != nil {
		t.Fatal(err)
	}
	script := strings.Split(n.NetNS(), "/")[2]
	out, err := exec.Command("nsenter", "--pid=/proc/"+script+"/ns/pid", "kill", "-SEGV", strings.TrimSpace(string(inside))).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(n.Ends()) == 0 || !connects(n.Socket) {
		if ctx.Err() != nil {
			t.Fatalf("it ended %q and is not back", n.Ends())
		}
		<-time.After(20 * time.Millisecond)
	}
	if got := n.Ends(); !slices.Equal(got, []string{"by signal 11 (segmentation fault)"}) {
		t.Errorf("it ended %q", got)
	}
	if err := errors.Join(n.Crash(), n.Restart(ctx), n.Crash(), n.Kill()); err != nil {
		t.Fatal(err)
	}
	if connects(n.Socket) || len(n.Ends()) != 1 {
		t.Errorf("it answers after it was killed, or that is taken for a crash: %q", n.Ends())
	}
	for _, end := range log.cleanups {
		end()
	}
	if said := log.text.String(); !strings.Contains(said, lab.Note+"libvirtd of node1 ended by itself, by signal 11") {
		t.Errorf("the test's log has only %q", said)
	}
}

func connects(socket string) bool {
	conn, err := net.Dial("unix", socket)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// logged is a test whose log can be read.
type logged struct {
	testing.TB
	mu       sync.Mutex // guards text
	text     strings.Builder
	cleanups []func()
}

func (l *logged) Helper() {}

func (l *logged) Cleanup(f func()) { l.cleanups = append(l.cleanups, f) }

func (l *logged) Logf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(&l.text, format+"\n", args...)
}
