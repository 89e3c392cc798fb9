package cli

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
)

func TestViewersConnectOnThisMachineOnly(t *testing.T) {
	t.Parallel()
	for _, listen := range []string{"0.0.0.0:0", "[::]:0", ":5900", "192.0.2.1:5900", "example.org:1", "nonsense", ""} {
		if l, err := listenForViewers(t.Context(), listen); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%q: %v %v, want CodeInvalid", listen, l, err)
		}
	}
	loopback, err := listenForViewers(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := loopback.Close(); err != nil {
		t.Error(err)
	}
	path := filepath.Join(t.TempDir(), "web.sock")
	l, err := listenForViewers(t.Context(), "unix:"+path)
	if err != nil {
		t.Fatal(err)
	}
	stat, err := os.Stat(path)
	if err != nil || stat.Mode().Perm() != 0o600 {
		t.Errorf("the socket has mode %v: %v", stat.Mode(), err)
	}
	if _, err := listenForViewers(t.Context(), "unix:"+path); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("over a file that exists: %v, want CodeInvalid", err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(filepath.Dir(path)); len(left) != 0 {
		t.Errorf("%v is left", left)
	}
}

// movedConn ends as a console does whose VM has moved.
type movedConn struct{ net.Conn }

func (movedConn) Read([]byte) (int, error) {
	return 0, websocket.CloseError{Code: api.ConsoleMoved, Reason: "the VM moved"}
}

func TestAConsoleFollowsItsVM(t *testing.T) {
	t.Parallel()
	first, _ := guest(t)
	near, far := guest(t)
	opened := []bool{}
	conn, err := openMoving(t.Context(), func(string, ...any) {}, func(again bool) (io.ReadWriteCloser, error) {
		switch opened = append(opened, again); len(opened) {
		case 1:
			return movedConn{first}, nil
		case 2:
			return nil, api.Errorf(api.CodeConflict, "the domain does not execute")
		}
		return near, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.WriteString(far, "here") }()
	got := make([]byte, 4)
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != "here" {
		t.Fatalf("got %q, %v", got, err)
	}
	if len(opened) != 3 || opened[0] || !opened[1] || !opened[2] {
		t.Errorf("opened %v", opened)
	}
	if err := conn.Close(); err != nil {
		t.Error(err)
	}
}

func TestSinceIsAMomentOrATimeAgo(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 31, 8, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{"": {}, "10m": now.Add(-10 * time.Minute), "0s": now, "2026-01-30T00:00:00Z": now.Add(-32 * time.Hour)} {
		if got, err := sinceFlag(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, bad := range []string{"yesterday", "-5m", "10", "2026-01-30", "0001-01-01T00:00:00Z"} {
		if _, err := sinceFlag(bad, now); err == nil {
			t.Errorf("%q is taken for a time", bad)
		}
	}
}
