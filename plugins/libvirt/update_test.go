package libvirt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// source makes a disk of a MiB where QEMU can read it.
func (m *machine) source(t testing.TB, name string) plugins.Source {
	t.Helper()
	path := filepath.Join(filepath.Dir(m.config.StateDir), name)
	if err := os.WriteFile(path, make([]byte, api.MiB), 0o600); err != nil {
		t.Fatal(err)
	}
	return plugins.Source{Path: path, Format: api.FormatRaw}
}

// ask types a command into the guest until what it prints matches.
func ask(t testing.TB, h plugins.Hypervisor, id, command string, want *regexp.Regexp) string {
	t.Helper()
	c, err := h.Console(t.Context(), id, false)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	timer := time.AfterFunc(bootTimeout, func() { _ = c.Close() })
	defer timer.Stop()
	var seen strings.Builder
	p := make([]byte, 4096)
	for n := 0; ; n++ {
		// The end of the answer is not in what was typed.
		if _, err := fmt.Fprintf(c, "%s; echo answer-%d-$((40+2))\n", command, n); err != nil {
			t.Fatal(err)
		}
		end := fmt.Sprintf("answer-%d-42", n)
		seen.Reset()
		for !strings.Contains(seen.String(), end) {
			got, err := c.Read(p)
			seen.Write(p[:got])
			if err != nil {
				t.Fatalf("the console ended (%v) before %q showed %v: %q", err, command, want, seen.String())
			}
		}
		if want.MatchString(seen.String()) {
			return seen.String()
		}
	}
}
