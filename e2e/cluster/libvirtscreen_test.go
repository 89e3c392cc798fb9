//go:build lab

package cluster_test

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// screens joins a viewer on this machine with the display of the guest, and draws it in
// a terminal.
func (g *guests) screens(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "web.sock")
	p := harness.StartProcess(t, filepath.Join(t.TempDir(), "vnc"), g.Env, harness.Binary(t), "vm", "console", "web", "--vnc", "--listen", "unix:"+socket)
	defer p.Kill()
	var viewer net.Conn
	harness.Until(t, 30*time.Second, "a viewer gets in", func() (bool, string) {
		var err error
		if viewer, err = net.Dial("unix", socket); err != nil {
			return false, err.Error()
		}
		return true, ""
	})
	defer viewer.Close()
	_ = viewer.SetDeadline(time.Now().Add(time.Minute))
	// RFC 6143, chapter 7: version, security "none", shared; then size, format and name.
	says(t, viewer, "RFB 003.008\n", "RFB 003.008\n")
	says(t, viewer, "\x01\x01", "\x01")
	says(t, viewer, "\x00\x00\x00\x00", "\x01")
	size := make([]byte, 4)
	if _, err := io.ReadFull(viewer, size); err != nil || size[0] == 0 && size[1] == 0 || size[2] == 0 && size[3] == 0 {
		t.Errorf("the display has the size %v, %v", size, err)
	}

	terminal := exec.Command("script", "-qec", harness.Binary(t)+" vm console web --draw", "/dev/null")
	terminal.Env = slices.Concat(os.Environ(), g.Env, []string{"TERM=xterm-256color"})
	keys, err := terminal.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	picture, err := terminal.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := terminal.Start(); err != nil {
		t.Fatal(err)
	}
	timeout := time.AfterFunc(time.Minute, func() { _ = terminal.Process.Kill() })
	defer timeout.Stop()
	var seen strings.Builder
	for buffer := make([]byte, 4096); !strings.Contains(seen.String(), "▀"); {
		n, err := picture.Read(buffer)
		seen.Write(buffer[:n])
		if err != nil {
			t.Fatalf("nothing was drawn: %v: %q", err, seen.String())
		}
	}
	if _, err := io.WriteString(keys, "\x1d"); err != nil { // Ctrl-]
		t.Error(err)
	}
	_, _ = io.Copy(io.Discard, picture)
	if err := terminal.Wait(); err != nil {
		t.Errorf("Ctrl-] leaves with %v", err)
	}
}

// says reads what the other end has to say, and answers.
func says(t *testing.T, c net.Conn, want, answer string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("the display says %q, %v; want %q", got, err, want)
	}
	if _, err := io.WriteString(c, answer); err != nil {
		t.Fatal(err)
	}
}
