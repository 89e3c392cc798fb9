package libvirt_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins/libvirt"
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

// recorded is a connection over which so much has come.
type recorded struct {
	net.Conn
	sent io.Reader
}

func (r recorded) Read(p []byte) (int, error) { return r.sent.Read(p) }

// FuzzStreamsOfTheDaemon: whatever comes, the library gets whole packets, and no more than were sent.
func FuzzStreamsOfTheDaemon(f *testing.F) {
	head := xdrInts(0, 0, 0, procOpenConsole, 0, 1, 0)
	reply, part := packet(head, packetReply, packetOK, nil), packet(head, packetStream, packetGoesOn, []byte("login: "))
	f.Add(bytes.Join([][]byte{part, reply, part, packet(head, packetStream, packetOK, nil), part}, nil))
	f.Add(append(reply, part[:packetHeadLen+1]...))
	f.Add(xdrInts(1<<31, 0, 0, 0, 0, 0, 0))
	f.Fuzz(func(t *testing.T, sent []byte) {
		got, _ := io.ReadAll(libvirt.ForOneStream(recorded{sent: bytes.NewReader(sent)}))
		if len(got) > len(sent) {
			t.Fatalf("got %d bytes of %d", len(got), len(sent))
		}
		for len(got) > 0 {
			if len(got) < packetHeadLen || int(binary.BigEndian.Uint32(got)) > len(got) || binary.BigEndian.Uint32(got) < packetHeadLen {
				t.Fatalf("got %x, which is no whole packet", got)
			}
			got = got[binary.BigEndian.Uint32(got):]
		}
	})
}
