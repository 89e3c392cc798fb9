//go:build lab

package libvirt_test

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins/libvirt"
)

// TestTypingGoesOnWhenTheStreamDrops cuts the stream below an open console:
// what is typed while it is opened again reaches the guest.
func TestTypingGoesOnWhenTheStreamDrops(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "GUEST-READY")
	c, err := h.Console(t.Context(), spec.ID, false)
	if err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(bootTimeout, func() { _ = c.Close() })
	defer timer.Stop()
	for n := range 3 {
		h.(*libvirt.Hypervisor).CutConsole(spec.ID)
		// The first word may be lost with the stream; a line end begins anew.
		if _, err := fmt.Fprintf(c, "\n\necho answer-%d-$((40+2))\n", n); err != nil {
			t.Fatalf("typing after cut %d: %v", n, err)
		}
		want, p := fmt.Sprintf("answer-%d-42", n), make([]byte, 4096)
		var seen bytes.Buffer
		for !strings.Contains(seen.String(), want) {
			got, err := c.Read(p)
			seen.Write(p[:got])
			if err != nil {
				t.Fatalf("the console ended (%v) before %q: %q", err, want, seen.String())
			}
		}
	}
}

// TestConsolesThatCloseAtOnceSpareTheDaemon closes consoles while libvirt is
// still opening their stream. libvirt 9.0 crashes over that, one time in fifty,
// when the connection ends without waiting for its answer.
func TestConsolesThatCloseAtOnceSpareTheDaemon(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "GUEST-READY")
	const rounds = 400
	soonest := time.Hour
	var kept []io.Closer // so that nothing is closed only because it was lost
	defer func() { runtime.KeepAlive(kept) }()
	for n := range rounds {
		begun := time.Now()
		c, err := h.Console(t.Context(), spec.ID, true)
		if err != nil {
			t.Fatalf("round %d, the daemon ended %v: %v", n, m.node.Ends(), err)
		}
		if n > 0 {
			soonest = min(soonest, time.Since(begun))
		}
		kept = append(kept, c)
		// At different moments between the request and its answer.
		spin := time.Duration(n%10) * 150 * time.Microsecond
		for from := time.Now(); time.Since(from) < spin; {
			runtime.Gosched()
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if soonest > libvirt.ReopenPause/2 {
		t.Errorf("a console waits %v, at best, for one that ended well", soonest)
	}
	c, err := h.Console(t.Context(), spec.ID, false)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if _, err := fmt.Fprint(c, "echo after-$((40+2))\n"); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "after-42")
	if ends := m.node.Ends(); len(ends) > 0 {
		t.Errorf("the daemon ended %v", ends)
	}
}
