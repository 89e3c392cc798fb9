//go:build lab

package libvirt_test

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// awaitAgent waits until the agent in the guest answers.
func awaitAgent(t testing.TB, h *libvirt.Hypervisor, id string) {
	t.Helper()
	deadline := time.Now().Add(bootTimeout)
	for {
		_, err := h.GuestInfo(t.Context(), id)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the guest's agent does not answer: %v", err)
		}
		<-time.After(100 * time.Millisecond)
	}
}

// lastBoot is what the guest has printed since it was ready last.
func lastBoot(t testing.TB, h *libvirt.Hypervisor, id string) string {
	t.Helper()
	log, err := h.ConsoleLog(t.Context(), id, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	raw, err := io.ReadAll(log)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw[max(0, bytes.LastIndex(raw, []byte("GUEST-READY"))):])
}

// A guest whose agent answers is shut down by it. One whose agent is gone, or
// refuses because its file systems are frozen, is shut down by the power button.
func TestGuestsShutDownThroughTheirAgentAndElseThroughACPI(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	for i, c := range []struct {
		name, before string // typed into the guest first
		want         plugins.Ending
		says, not    string
	}{
		{"the agent answers", "", plugins.EndedByAgent, "AGENT-SHUTDOWN", "POWER-BUTTON"},
		{"the agent has ended", "kill $(cat /run/qemu-ga.pid)", plugins.EndedByACPI, "POWER-BUTTON", "AGENT-SHUTDOWN"},
		{"the agent cannot", "rm /sbin/shutdown", plugins.EndedByACPI, "POWER-BUTTON", "AGENT-SHUTDOWN"},
	} {
		if err := h.Start(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		booted(t, h, spec.ID, i+1)
		awaitAgent(t, h, spec.ID)
		if c.before != "" {
			ask(t, h, spec.ID, c.before+"; sleep 1; echo DONE-$((40+2))", regexp.MustCompile(`DONE-42`))
		}
		ending, err := h.Stop(t.Context(), spec.ID, 2*time.Minute)
		if err != nil || ending != c.want {
			t.Errorf("%s: got ending %q, %v, want %q", c.name, ending, err, c.want)
		}
		said := lastBoot(t, h, spec.ID)
		if !strings.Contains(said, c.says) || strings.Contains(said, c.not) {
			t.Errorf("%s: want the guest to print %q and not %q, got %q", c.name, c.says, c.not, said)
		}
	}
	if err := h.Remove(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
}
