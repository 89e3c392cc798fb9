//go:build lab && !race

package rbd_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// client is a process with a connection of its own to Ceph, as QEMU has for each disk.
type client struct {
	t   testing.TB
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

const prompt = "qemu-io> "

// hold opens a volume. Its store forgets it soon when it is not heard.
func (c cluster) hold(t testing.TB, at plugins.Source) *client {
	t.Helper()
	h := &client{t: t, cmd: exec.Command("qemu-io", "--image-opts", at.ImageOptions())}
	in, err := h.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := h.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	h.cmd.Stderr = h.cmd.Stdout
	h.in, h.out = in, bufio.NewReader(out)
	if err := h.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = h.cmd.Process.Kill()
		_ = h.cmd.Wait()
	})
	if said, err := h.answer(); err != nil {
		t.Fatalf("open %s: %v: %s", at.Path, err, said)
	}
	return h
}

// answer is what it says until it waits for the next command.
func (h *client) answer() (string, error) {
	var said strings.Builder
	for !strings.HasSuffix(said.String(), prompt) {
		b, err := h.out.ReadByte()
		if err != nil {
			return said.String(), err
		}
		said.WriteByte(b)
	}
	text := strings.TrimSuffix(said.String(), prompt)
	if strings.Contains(text, "failed") {
		return text, errors.New(text)
	}
	return text, nil
}

func (h *client) do(format string, args ...any) (string, error) {
	if _, err := fmt.Fprintf(h.in, format+"\n", args...); err != nil {
		return "", err
	}
	return h.answer()
}

func (h *client) Write(text string) error {
	file := filepath.Join(h.t.TempDir(), "text")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	if _, err := h.do("write -s %s 0 512", file); err != nil {
		return err
	}
	_, err := h.do("flush")
	return err
}

// Read takes the text from a dump in hexadecimal, with the characters at its end.
func (h *client) Read() (string, error) {
	said, err := h.do("read -v 0 512")
	var text strings.Builder
	for line := range strings.Lines(said) {
		if _, dump, found := strings.Cut(line, ":  "); found && len(dump) > 49 {
			text.WriteString(strings.TrimSpace(dump[len(dump)-17:]))
		}
	}
	return text.String(), err
}

func (h *client) signal(s syscall.Signal) {
	h.t.Helper()
	if err := h.cmd.Process.Signal(s); err != nil {
		h.t.Fatal(err)
	}
}

func (h *client) StandStill() { h.signal(syscall.SIGSTOP) }
func (h *client) GoOn()       { h.signal(syscall.SIGCONT) }

// weak has a user that may use the pool, and shut nobody out.
func weak(t *testing.T, c cluster) {
	s, pool := open(t), c.pool(t)
	user := "weak" + strings.ReplaceAll(uuid.NewString(), "-", "")
	keyring := filepath.Join(t.TempDir(), "keyring")
	c.must(t, "ceph", "auth", "get-or-create", "client."+user, "mon", "allow r", "osd", "profile rbd pool="+c.Pool, "-o", keyring)
	weaker := *pool.RBD
	weaker.User, weaker.Keyring = user, keyring
	pool.Name, pool.RBD = "weak", &weaker
	if _, err := s.Status(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		e := api.AsError(s.CheckFencing(t.Context(), pool))
		if e == nil || e.Code != api.CodeUnavailable || !strings.Contains(e.Next, "profile rbd") {
			t.Errorf("got %v, want the right that is missing", e)
		}
	}
}

// shortened has a client that somebody else has shut out for an hour: Ceph would let it in
// again after that, whatever it is asked.
func shortened(t *testing.T, c cluster) {
	s, pool := open(t), c.pool(t)
	v, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	h := c.hold(t, v.Source)
	held, err := s.Holders(t.Context(), pool, []string{v.ID})
	if err != nil || len(held[v.ID]) != 1 {
		t.Fatalf("%v, %v", held, err)
	}
	h.StandStill()
	address := held[v.ID][0]
	c.must(t, "ceph", "osd", "blocklist", "add", address)
	e := api.AsError(s.ShutOut(t.Context(), pool, []string{v.ID}, held[v.ID]))
	if e == nil || e.Code != api.CodeUnavailable || !strings.Contains(e.Next, address) {
		t.Errorf("got %v, want the entry that is in the way", e)
	}
	c.must(t, "ceph", "osd", "blocklist", "rm", address)
	if err := s.ShutOut(t.Context(), pool, []string{v.ID}, held[v.ID]); err != nil {
		t.Error(err)
	}
	if err := s.ShutOut(t.Context(), pool, nil, []string{"--conf=/tmp/x/1"}); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("what is no address: %v", err)
	}
}
