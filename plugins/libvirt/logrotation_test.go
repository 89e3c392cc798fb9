package libvirt_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins/libvirt"
)

// rotate renames the log as virtlogd does. The last write to it was at the given time.
func (l *timedLog) rotate(at time.Duration) {
	l.t.Helper()
	if err := os.Rename(l.path+".0", l.path+".1"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.t.Fatal(err)
	}
	if err := errors.Join(os.Chtimes(l.path, time.Time{}, l.start.Add(at)), os.Rename(l.path, l.path+".0")); err != nil {
		l.t.Fatal(err)
	}
}

func TestConsoleLogIncludesTheRotatedFile(t *testing.T) {
	t.Parallel()
	l := newTimedLog(t)
	check := func(since time.Duration, want string) {
		t.Helper()
		if got := l.since(since); got != want {
			t.Errorf("since %v: got %q, want %q", since, got, want)
		}
	}
	l.printed("a\n", 0)
	l.printed("b\n", 10*time.Second)
	l.rotate(12 * time.Second)
	check(-time.Hour, "a\nb\n") // the new file does not exist yet
	l.printed("c\n", 20*time.Second)
	l.printed("longer\n", 30*time.Second)
	check(-time.Hour, "a\nb\nc\nlonger\n")
	check(5*time.Second, "b\nc\nlonger\n")
	check(15*time.Second, "c\nlonger\n")
	check(25*time.Second, "longer\n")
	l.rotate(32 * time.Second)
	l.printed("d\n", 40*time.Second)
	check(15*time.Second, "c\nlonger\nd\n")
	check(25*time.Second, "longer\nd\n")
	check(35*time.Second, "d\n")
}

func TestRotatedConsoleLogIsBounded(t *testing.T) {
	t.Parallel()
	l := newTimedLog(t)
	l.printed(strings.Repeat("x", libvirt.ConsoleLogMax), 0)
	l.rotate(time.Second)
	l.printed("end", 10*time.Second)
	if got := l.since(-time.Hour); len(got) != libvirt.ConsoleLogMax || !strings.HasSuffix(got, "xend") {
		t.Errorf("got %d bytes, want the last %d", len(got), libvirt.ConsoleLogMax)
	}
}

func TestConsoleReplayIncludesTheRotatedFile(t *testing.T) {
	t.Parallel()
	l := newTimedLog(t)
	l.printed("old\n", 0)
	l.rotate(time.Second)
	l.printed("new\n", 10*time.Second)
	replay, closeReplay, err := libvirt.Replay(l.path)
	if err != nil {
		t.Fatal(err)
	}
	defer closeReplay()
	for _, want := range []string{"old\n", "new\n"} {
		got := make([]byte, len(want))
		if _, err := io.ReadFull(replay, got); err != nil || string(got) != want {
			t.Fatalf("got %q, want %q: %v", got, want, err)
		}
	}
}
