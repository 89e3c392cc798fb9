//go:build e2e

package falseclock_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/falseclock"
)

const showEnv = "DEBVISOR_SHOW_CLOCK"

// TestMain is the process whose clock is set, if it is told to be.
func TestMain(m *testing.M) {
	if os.Getenv(showEnv) == "" {
		os.Exit(m.Run())
	}
	began := time.Now()
	for asked := bufio.NewScanner(os.Stdin); asked.Scan(); {
		fmt.Println(time.Now().Unix(), int(time.Since(began).Seconds()))
	}
}

// The wall clock of a process is set as often as one likes, and no other clock of it is,
// nor that of another process.
func TestOnlyTheWallClockOfOneProcessIsSet(t *testing.T) {
	t.Parallel()
	p := exec.Command(os.Args[0])
	p.Env = append(os.Environ(), showEnv+"=1")
	in, err := p.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := p.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = p.Wait()
	})
	answers := bufio.NewReader(out)
	ask := func() (wall time.Time, since int) {
		var unix int64
		fmt.Fprintln(in)
		if _, err := fmt.Fscanln(answers, &unix, &since); err != nil {
			t.Fatal(err)
		}
		return time.Unix(unix, 0), since
	}
	ask() // it runs
	clock, began := falseclock.Of(t, p.Process.Pid), time.Now()
	for _, by := range []time.Duration{0, time.Hour, -365 * 24 * time.Hour, 0} {
		clock.Ahead(by)
		wall, since := ask()
		if off := time.Until(wall) - by; off.Abs() > time.Minute {
			t.Errorf("set %v ahead the clock is %v off", by, off)
		}
		if since > int(time.Since(began).Seconds())+60 {
			t.Errorf("set %v ahead %d seconds have passed", by, since)
		}
	}
}
