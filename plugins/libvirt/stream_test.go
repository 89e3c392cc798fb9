package libvirt_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// babbling is a daemon that goes on after the end of each stream. The library locks up over one
// such packet now and then, and over so many practically always.
func babbling(t *testing.T) *fakeDaemon {
	t.Helper()
	d := newFakeDaemon(t)
	d.babbles = 1000
	return d
}

func TestAConsoleEndsWhateverFollowsItsStream(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	h, id := babbling(t).withGuest(t, dir)
	if err := os.MkdirAll(filepath.Join(dir, id), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, id, "console.log"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := h.Console(t.Context(), id, false)
	if err != nil {
		t.Fatal(err)
	}
	hung := time.AfterFunc(30*time.Second, func() { _ = c.Close() })
	if _, err := io.ReadAll(c); !hung.Stop() || err != nil {
		t.Errorf("a console whose streams all end stays open: %v", err)
	}
	_ = c.Close()
}

func TestAPictureArrivesWhateverFollowsItsStream(t *testing.T) {
	t.Parallel()
	d := babbling(t)
	const pictures = 20
	for range pictures {
		d.pictures = append(d.pictures, []byte("P6\n1 1\n255\n\xff\x00\x00"))
	}
	h, id := d.withGuest(t, t.TempDir())
	for n := range pictures {
		if _, err := h.Screenshot(t.Context(), id); err != nil {
			t.Fatalf("picture %d: %v", n, err)
		}
	}
}
