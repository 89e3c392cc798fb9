//go:build lab

package testguest_test

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/internal/service/power/lib/testguest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func boot(t *testing.T, drive string) io.ReadWriter {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	qemu := exec.CommandContext(ctx, "qemu-system-x86_64", "-nodefaults", "-display", "none", "-accel", "tcg", "-serial", "stdio",
		"-drive", "if=virtio,format=raw,file.locking=off,file="+drive)
	in, err := qemu.StdinPipe()
	must(t, err)
	out, err := qemu.StdoutPipe()
	must(t, err)
	must(t, qemu.Start())
	t.Cleanup(func() {
		cancel()
		_ = qemu.Wait() // it was killed
	})
	_, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)
	return struct {
		io.Reader
		io.Writer
	}{out, in}
}

func TestTheGuestNoticesWrongDataARestartAndIOErrors(t *testing.T) {
	fails := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	disk := filepath.Join(t.TempDir(), "disk")
	must(t, os.WriteFile(disk, append(testguest.Image(), make([]byte, testguest.DataBytes)...), 0o600))
	console := boot(t, disk)
	var state testguest.State
	must(t, state.Write(console))
	outdated := state
	must(t, state.Write(console))
	fails(outdated.Verify(console), "differs")

	console = boot(t, disk+",readonly=on")
	fails(state.Verify(console), "restart")
	state = state.Restarted()
	must(t, state.Verify(console))
	data, err := os.ReadFile(disk)
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(disk, data, 0o600))
	fails(state.Verify(console), "differs")
	fails(state.Write(console), "I/O error")
}
