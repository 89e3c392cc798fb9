//go:build linux

package vnc

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

// simulatedGuest is a guest with a display, and what its serial line printed.
func simulatedGuest(t *testing.T) (h *sim.Hypervisor, id string) {
	t.Helper()
	cluster := uuid.NewString()
	h, err := sim.OpenHypervisor(sim.Config{Dir: t.TempDir(), ClusterID: cluster})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	id = uuid.NewString()
	err = h.Start(t.Context(), plugins.DomainSpec{ID: id, Name: "default.web", ClusterID: cluster, Gen: 1, CPUs: 1, MemoryBytes: api.GiB,
		Graphics: api.GraphicsVNC, Video: api.VideoVirtio})
	if err != nil {
		t.Fatal(err)
	}
	return h, id
}

// locked is a buffer that grows while it is read.
type locked struct {
	mu  sync.Mutex
	out bytes.Buffer
}

func (l *locked) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Write(p)
}

func (l *locked) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.String()
}

const drawPatience = 3 * time.Minute

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(drawPatience); !ok(); <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", drawPatience, what)
		}
	}
}

// The display of a guest is drawn in the size of the terminal, in its colours;
// what is typed reaches the guest, and Ctrl-] ends it.
func TestTheDisplayIsDrawnInTheTerminal(t *testing.T) {
	t.Parallel()
	h, id := simulatedGuest(t)
	display, err := h.OpenDisplay(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	keys, typed := io.Pipe()
	screen := &locked{}
	v := View{Out: screen, In: keys, Words: "leave", Size: func() (int, int) { return 40, 14 }}
	done := make(chan error, 1)
	go func() { done <- v.Run(t.Context(), display) }()
	eventually(t, "a red bar is drawn", func() bool { return strings.Contains(screen.String(), "38;2;255;0;0m") })
	if got := strings.Count(screen.String(), "▀"); got < 40*12 {
		t.Errorf("%d half blocks are drawn, want at least all of the picture's", got)
	}
	if rows := regexp.MustCompile(`\x1b\[(\d+);1H`).FindAllStringSubmatch(screen.String(), -1); !slices.ContainsFunc(rows, func(m []string) bool { return m[1] == "14" }) {
		t.Error("the words are not on the last line")
	}
	if _, err := typed.Write([]byte("Hello\r")); err != nil {
		t.Fatal(err)
	}
	console, err := h.Console(t.Context(), id, true)
	if err != nil {
		t.Fatal(err)
	}
	defer console.Close()
	said := &locked{}
	go func() { _, _ = io.Copy(said, console) }()
	eventually(t, "the guest has what was typed", func() bool { return strings.Contains(said.String(), "Hello") })
	if _, err := typed.Write([]byte("x\x1dnothing")); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Errorf("Ctrl-] ended it with %v", err)
	}
}

func TestAGuestThatEndsEndsItsDrawing(t *testing.T) {
	t.Parallel()
	h, id := simulatedGuest(t)
	display, err := h.OpenDisplay(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	keys, _ := io.Pipe()
	done := make(chan error, 1)
	screen := &locked{}
	go func() {
		v := View{Out: screen, In: keys, Size: func() (int, int) { return 20, 10 }}
		done <- v.Run(context.WithoutCancel(t.Context()), display)
	}()
	eventually(t, "it is drawn", func() bool { return strings.Contains(screen.String(), "▀") })
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
	if err := <-done; api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("got %v, want it said that the display ended", err)
	}
}

func TestKeysOfATerminalBecomeKeysOfAKeyboard(t *testing.T) {
	t.Parallel()
	for typed, want := range map[string]string{
		"a": "61", "A": "ffe1+41", "!": "ffe1+21", "1": "31", "\r": "ff0d", "\t": "ff09", "\x7f": "ff08", "\x03": "ffe3+63", "\x00": "ffe3+20",
		"\x1b": "ff1b", "\x1b[A": "ff52", "\x1bOA": "ff52", "\x1b[3~": "ffff", "\x1bOP": "ffbe", "\x1b[24~": "ffc9", "\x1bx": "ffe9+78",
		"\x1bX": "ffe9+ffe1+58", "ä": "e4", "€": "10020ac", "\xff": "", "\x1b\x1b": "ff1b ff1b", "ab": "61 62", "\x1b[A\x1b[B": "ff52 ff54",
	} {
		keys, left := strokes([]byte(typed), escapeSequences())
		var got []string
		for _, k := range keys {
			text := ""
			for _, w := range k.with {
				text += fmt.Sprintf("%x+", w)
			}
			got = append(got, text+fmt.Sprintf("%x", k.key))
		}
		if strings.Join(got, " ") != want || left {
			t.Errorf("%q: got %q, left %v; want %q", typed, got, left, want)
		}
	}
	if keys, left := strokes([]byte("a\x1db"), escapeSequences()); len(keys) != 1 || !left {
		t.Errorf("Ctrl-]: got %v, left %v; want what came before it, and the end", keys, left)
	}
}

// rectangle is one of raw pixels, or of another encoding.
func rectangle(x, y, width, height uint16, encoding int32, pixels []byte) []byte {
	var out []byte
	for _, n := range []uint16{x, y, width, height} {
		out = binary.BigEndian.AppendUint16(out, n)
	}
	return append(binary.BigEndian.AppendUint32(out, uint32(encoding)), pixels...)
}

func serverInit(width, height uint16, name uint32) []byte {
	out := binary.BigEndian.AppendUint16(nil, width)
	out = append(binary.BigEndian.AppendUint16(out, height), make([]byte, 16)...)
	return binary.BigEndian.AppendUint32(out, name)
}

// heard is a display that says only this.
type heard struct {
	io.Reader
	io.Writer
}

func follow(said []byte) (*rfbScreen, error) {
	s, err := openScreen(heard{bytes.NewReader(said), io.Discard})
	if err != nil {
		return nil, err
	}
	return s, s.follow()
}

func TestABrokenDisplayIsRefused(t *testing.T) {
	t.Parallel()
	good := serverInit(2, 2, 0)
	update := func(rectangles ...[]byte) []byte {
		return append(append(slices.Clone(good), 0, 0, 0, byte(len(rectangles))), bytes.Join(rectangles, nil)...)
	}
	for name, c := range map[string]struct {
		said []byte
		want string
	}{
		"no screen":              {serverInit(0, 2, 0), "screen size 0 x 2"},
		"a huge screen":          {serverInit(8192, 8192, 0), "8192 x 8192"},
		"a long name":            {serverInit(2, 2, 1<<31), "name is too long"},
		"an unknown message":     {append(slices.Clone(good), 9), "message type 9"},
		"an unknown encoding":    {update(rectangle(0, 0, 1, 1, 7, nil)), "encoding 7"},
		"beyond the screen":      {update(rectangle(1, 1, 2, 1, rfbRaw, make([]byte, 8))), "2 x 1 pixels at 1, 1"},
		"beyond it after resize": {update(rectangle(0, 0, 1, 1, rfbDesktopSize, nil), rectangle(1, 0, 1, 1, rfbRaw, make([]byte, 4))), "of 1 x 1"},
		"a long text":            {append(slices.Clone(good), 3, 0, 0, 0, 0xff, 0xff, 0xff, 0xff), "4294967295 bytes"},
		"cut off":                {update(rectangle(0, 0, 2, 2, rfbRaw, make([]byte, 5))), "EOF"},
	} {
		if _, err := follow(c.said); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
	}
	s, err := follow(update(rectangle(1, 1, 1, 1, rfbRaw, []byte{3, 2, 1, 0})))
	if err != io.EOF || !bytes.Equal(s.pixels[12:], []byte{3, 2, 1, 0}) {
		t.Errorf("a good picture: got %v, %v", s, err)
	}
}

func FuzzDisplaysInTheTerminal(f *testing.F) {
	f.Add(append(serverInit(2, 2, 0), append([]byte{0, 0, 0, 1}, rectangle(0, 0, 2, 2, rfbRaw, make([]byte, 16))...)...), uint8(3), uint8(3))
	f.Add(append(serverInit(4, 4, 1), append([]byte{'x', 0, 0, 0, 1}, rectangle(0, 0, 1, 9, rfbDesktopSize, nil)...)...), uint8(80), uint8(1))
	f.Add(append(serverInit(1, 1, 0), 3, 0, 0, 0, 0, 0, 0, 2, 'a', 'b', 2, 1, 0, 0, 0, 0, 0), uint8(0), uint8(0))
	f.Fuzz(func(t *testing.T, said []byte, columns, rows uint8) {
		s, err := openScreen(heard{bytes.NewReader(said), io.Discard})
		if err != nil {
			return
		}
		if err := s.follow(); err == nil {
			t.Fatal("a display that ended did not end")
		}
		if s.width*s.height > rfbPixelsMax || len(s.pixels) != s.width*s.height*rfbBytes {
			t.Fatalf("%d bytes for %d x %d pixels", len(s.pixels), s.width, s.height)
		}
		if s.width*s.height > 1<<16 {
			return // drawing it takes too long to be worth it
		}
		var c canvas
		c.fit(int(columns), int(rows))
		out := c.paint(s, "words")
		if got := bytes.Count(out, []byte("▀")); got != c.columns*c.rows {
			t.Fatalf("%d half blocks on %d x %d", got, c.columns, c.rows)
		}
		if again := c.paint(s, "words"); len(again) != 0 {
			t.Fatalf("the same picture is drawn twice: %q", again)
		}
	})
}

// A viewer of the proxy and the drawing speak the same handshake.
func TestAClosedDisplayEndsTheHandshake(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	far.Close()
	v := View{Out: io.Discard, In: strings.NewReader(""), Size: func() (int, int) { return 1, 1 }}
	if err := v.Run(t.Context(), near); err == nil {
		t.Error("a display that is closed was shown")
	}
}
