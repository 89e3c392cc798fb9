package libvirt_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// withUnrulyDaemons runs a test with daemons that go on after the end of each stream, and send nothing,
// a part or all of it before their reply. The library locks up over one packet too many now and then,
// and over a thousand practically always.
func withUnrulyDaemons(t *testing.T, test func(*testing.T, *fakeDaemon)) {
	t.Helper()
	for _, hasty := range []int{0, 1, 100} {
		t.Run(fmt.Sprintf("%d packets before the reply", hasty), func(t *testing.T) {
			t.Parallel()
			d := newFakeDaemon(t)
			d.hasty, d.babbles = hasty, 1000
			test(t, d)
		})
	}
}

func TestAConsoleEndsInWhateverOrderItsStreamComes(t *testing.T) {
	t.Parallel()
	withUnrulyDaemons(t, func(t *testing.T, d *fakeDaemon) {
		dir := t.TempDir()
		h, id := d.withGuest(t, dir)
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
		hung := time.AfterFunc(time.Minute, func() { _ = c.Close() })
		if _, err := io.ReadAll(c); !hung.Stop() || err != nil {
			t.Errorf("a console whose streams all end stays open: %v", err)
		}
		_ = c.Close()
	})
}

func TestAPictureArrivesInWhateverOrderItsStreamComes(t *testing.T) {
	t.Parallel()
	withUnrulyDaemons(t, func(t *testing.T, d *fakeDaemon) {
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
	})
}
