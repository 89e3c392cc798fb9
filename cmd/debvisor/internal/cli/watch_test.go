//go:build linux

package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"sync"
	"testing"
	"time"
)

// written is output that is read while it is written.
type written struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

// Write implements io.Writer.
func (w *written) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf.Write(p)
}

func (w *written) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf.String()
}

// watcher is a list that is shown again whenever it changes.
type watcher struct {
	args   string
	wants  string // that appears after the change
	change string // command line; empty: that of another one
	out    written
	status chan int
}

func watchers() []*watcher {
	return []*watcher{
		{args: "tenant list", wants: "watched", change: "tenant create watched"},
		{args: "network list", wants: "watched", change: "network create watched --bridge br9"},
		{args: "firewall list", wants: "watched", change: "firewall create watched"},
		{args: "pool list", wants: "watched", change: "pool create watched"},
		{args: "volume list", wants: "watched", change: "volume create watched --size 1MiB"},
		{args: "image list", wants: "watched", change: "image create watched --file PICTURE --format raw"},
		{args: "key list", wants: "watched", change: "key create watched --role viewer"},
		{args: "role list", wants: "watched", change: "apply -f ROLE"},
		{args: "node list -o wide", wants: "rack=watched", change: "node label node1 rack=watched"},
		{args: "vm list", wants: "watched", change: "vm create watched --memory 64MiB"},
		{args: "task list", wants: "vm.restart", change: "vm restart watched"},
		{args: "vm disk list idle", wants: "watched", change: "vm disk attach idle watched --volume data"},
		{args: "vm snapshot list idle", wants: "watched", change: "vm snapshot create idle watched"},
		{args: "audit list --after LAST", wants: "tenant.put"},
		{args: "audit list --after LAST -o json", wants: `"tenant.put"`},
		{args: "notifications list", wants: "the restart of vm default/watched"},
		{args: "cluster status", wants: "leader node1"},
		{args: "top --interval 2s", wants: "node1"},
		{args: "vm list -o json", wants: `"watched"`},
		{args: "vm list -o yaml", wants: "name: watched"},
	}
}

// watches starts every list with --watch, changes something of each kind, and
// waits until each list shows it.
func (u *user) watches(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	all := watchers()
	for _, w := range all {
		w.status = make(chan int, 1)
		a := newApp(strings.NewReader(""), &w.out, io.Discard, func(name string) string { return u.env[name] })
		args := strings.Fields(strings.NewReplacer(u.words...).Replace(w.args) + " --watch")
		go func() { w.status <- run(ctx, a, args) }()
	}
	shows := func(w *watcher, ready func(string) bool) {
		t.Helper()
		deadline := time.After(smokeTimeout)
		for !ready(w.out.String()) {
			select {
			case <-deadline:
				t.Fatalf("%s --watch: %q is not shown:\n%s", w.args, w.wants, w.out.String())
			case <-time.After(smokePoll):
			}
		}
	}
	for _, w := range all {
		if !strings.HasPrefix(w.args, "audit") {
			shows(w, func(s string) bool { return s != "" })
		}
		if w.change != "" && strings.Contains(w.out.String(), w.wants) && w.wants == "watched" {
			t.Errorf("%s shows what is not there yet:\n%s", w.args, w.out.String())
		}
	}
	for _, w := range all {
		if w.change != "" {
			u.must(strings.NewReplacer(u.words...).Replace(w.change))
		}
	}
	for _, w := range all {
		shows(w, func(s string) bool { return strings.Contains(s, w.wants) })
	}
	cancel()
	for _, w := range all {
		if status := <-w.status; status != statusDone {
			t.Errorf("%s --watch ended with status %d", w.args, status)
		}
		if strings.HasSuffix(w.args, "json") {
			for line := range strings.Lines(w.out.String()) {
				if !json.Valid([]byte(line)) {
					t.Errorf("%s --watch: a line is not JSON: %s", w.args, line)
				}
			}
		}
	}
}

// A question is no place where Ctrl-C does nothing.
func TestCtrlCEndsAQuestion(t *testing.T) {
	t.Parallel()
	nothing, typed := io.Pipe()
	defer typed.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var asked written
	a := newApp(nothing, io.Discard, &asked, func(string) string { return "" })
	a.asking = true
	status := make(chan int, 1)
	go func() { status <- run(ctx, a, []string{"vm", "delete", "web"}) }()
	deadline := time.Now().Add(smokeTimeout)
	for !strings.Contains(asked.String(), "[y/N]") && time.Now().Before(deadline) {
		<-time.After(smokePoll)
	}
	cancel()
	select {
	case got := <-status:
		if got != statusInterrupted || strings.Contains(asked.String(), "error") {
			t.Errorf("status %d, want %d: %s", got, statusInterrupted, asked.String())
		}
	case <-time.After(smokeTimeout):
		t.Fatalf("it goes on asking: %s", asked.String())
	}
}
