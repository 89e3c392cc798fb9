package libvirt_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// TestMain lets the test's program play a guard, or an agent that freezes a
// guest and is killed.
func TestMain(m *testing.M) {
	if len(os.Args) < 5 || os.Args[1] != "guard" && os.Args[1] != "freeze" {
		os.Exit(m.Run())
	}
	if err := play(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func play(role string, args []string) error {
	if role == "guard" {
		limit, err := time.ParseDuration(args[2])
		if err != nil {
			return err
		}
		return libvirt.Guard(context.Background(), os.Stdin, os.Stdout, args[0], args[1], limit)
	}
	h, err := libvirt.Open(libvirt.Config{Socket: args[0], ClusterID: args[2], StateDir: args[3], Guard: []string{os.Args[0], "guard"}})
	if err != nil {
		return err
	}
	n, err := h.FreezeGuest(context.Background(), args[1], 10*time.Minute)
	if err != nil {
		return err
	}
	fmt.Println("frozen", n)
	select {} // until it is killed
}

// format puts an empty file system into a qcow2 file.
func format(t testing.TB, path string) {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "raw")
	for _, args := range [][]string{{"/sbin/mke2fs", "-q", "-t", "ext4", raw, "8m"}, {"qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, path}} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
}

// checkFreezing freezes the guest and thaws it: by hand, by the limit, and by
// the death of the agent.
func checkFreezing(t *testing.T, m *machine, h *libvirt.Hypervisor, id string) {
	t.Helper()
	write := func() string { return typed(t, h, id, "date >/mnt/now; sync; echo written") }

	if n, err := h.FreezeGuest(t.Context(), id, 10*time.Minute); err != nil || n != 1 {
		t.Fatalf("freeze: %d, %v", n, err)
	}
	if _, err := h.FreezeGuest(t.Context(), id, time.Minute); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a second freeze: %v", err)
	}
	if n, err := h.ThawGuest(t.Context(), id); err != nil || n != 1 {
		t.Errorf("thaw: %d, %v", n, err)
	}
	if n, err := h.ThawGuest(t.Context(), id); err != nil || n != 0 {
		t.Errorf("a second thaw: %d, %v", n, err)
	}

	if n, err := h.FreezeGuest(t.Context(), id, time.Second); err != nil || n != 1 {
		t.Fatalf("freeze for a second: %d, %v", n, err)
	}
	if got := write(); got != "written" { // hangs until the guard has thawed it
		t.Errorf("after the limit: %q", got)
	}

	agent := exec.Command(os.Args[0], "freeze", m.config.Socket, id, m.config.ClusterID, m.config.StateDir)
	out, err := agent.StdoutPipe()
	if err == nil {
		err = agent.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || line != "frozen 1\n" {
		t.Errorf("the agent that is to die says %q: %v", line, err)
	}
	_ = agent.Process.Kill()
	_ = agent.Wait()
	if got := write(); got != "written" {
		t.Errorf("after the agent was killed: %q", got)
	}

}

// checkPassword sets a password of the guest, which its login then wants.
func checkPassword(t *testing.T, h *libvirt.Hypervisor, id string) {
	t.Helper()
	const secret = "correct:horse 7"
	if err := h.SetGuestPassword(t.Context(), id, api.GuestPasswordSet{Account: "root", Password: secret}); err != nil {
		t.Errorf("set the password: %v", err)
		return
	}
	c, err := h.Console(t.Context(), id, false)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	defer time.AfterFunc(bootTimeout, func() { _ = c.Close() }).Stop()
	for _, step := range []struct{ typed, answer string }{
		{"login root", "Password:"}, {"canary-horse-7", "tiny login:"}, {"root", "Password:"}, {secret, "~ # "},
		{"echo logged-in-as-$USER-$((40+2))", "logged-in-as-root-42"}, {"exit", "tick"},
	} {
		if _, err := fmt.Fprintln(c, step.typed); err != nil {
			t.Fatal(err)
		}
		seen, p := "", make([]byte, 4096)
		for !strings.Contains(seen, step.answer) {
			n, err := c.Read(p)
			seen += string(p[:n])
			if err != nil {
				t.Fatalf("after %q the console ended (%v) before %q: %q", step.typed, err, step.answer, seen)
			}
		}
	}
}

func checkRefusals(t *testing.T, h *libvirt.Hypervisor, id string) {
	t.Helper()
	const secret = "canary-horse-7"
	err := h.SetGuestPassword(t.Context(), id, api.GuestPasswordSet{Account: "nobody-here", Password: secret})
	if api.CodeOf(err) != api.CodeInvalid || strings.Contains(err.Error(), secret) {
		t.Errorf("the password of nobody: %v", err)
	}
	// The tiny guest has no program for its hardware clock.
	if err := h.SetGuestTime(t.Context(), id); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("set time: %v", err)
	}
}
