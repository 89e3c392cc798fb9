// Package harness runs clusters of real processes for tests: it builds the
// binary, starts `debvisor dev` and single agents, kills, pauses and restarts
// them, runs commands against them, and leaves nothing behind, whatever the
// test came to.
package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/lint"
)

// BinaryEnv names the environment variable with the binary under test.
const BinaryEnv = "DEBVISOR_BINARY"

// coverEnv names the environment variable with the packages that make coverage measures.
const coverEnv = "DEBVISOR_COVER"

// Limits of the harness.
const (
	ReadyTimeout   = patience         // until a cluster answers
	CommandTimeout = 3 * time.Minute  // of one command
	StopTimeout    = patience         // of a cluster that is told to end
	patience       = 4 * time.Minute  // that each wait has at least: see Until
	coverGrace     = 15 * time.Second // for a process to exit and write its coverage counters
	pollEvery      = 20 * time.Millisecond
	logTailBytes   = 8 << 10 // of each log, when a test fails
	logReadBytes   = 1 << 20 // of which so much is looked at
)

// Main builds the binary unless BinaryEnv names one, runs the tests and
// returns their exit status. TestMain calls it.
func Main(m *testing.M) int {
	if os.Getenv(BinaryEnv) != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "debvisor-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer func() { _ = os.RemoveAll(dir) }()
	binary := filepath.Join(dir, "debvisor")
	if err := build(binary); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	if err := os.Setenv(BinaryEnv, binary); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	return m.Run()
}

func build(binary string) error {
	root, err := lint.Root(".")
	if err != nil {
		return err
	}
	// With -trimpath, as "make build" has it: what that has compiled is not compiled again.
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", binary}
	if packages := os.Getenv(coverEnv); packages != "" {
		// A program writes its counters only if its main package is instrumented.
		args = append(args, "-covermode=atomic", "-coverpkg=./cmd/debvisor,"+packages)
	}
	cmd := exec.Command("go", append(args, "./cmd/debvisor")...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the binary: %w\n%s", err, out)
	}
	return nil
}

// Binary is the program under test.
func Binary(t testing.TB) string {
	t.Helper()
	binary, err := filepath.Abs(os.Getenv(BinaryEnv))
	if os.Getenv(BinaryEnv) == "" {
		err = errors.New(BinaryEnv + " is not set; TestMain must call harness.Main")
	}
	if err != nil {
		t.Fatal(err)
	}
	// go test reuses a result only while the files that the test has looked at are unchanged.
	if _, err := os.Stat(binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// Root is the root of the checkout.
func Root(t testing.TB) string {
	t.Helper()
	root, err := lint.Root(".")
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// Until polls a condition and returns how long it took to hold. When it does
// not hold in time, the test fails with what it said last. A machine that does a
// dozen other things may stand still for long, and that is not what tests are
// about: every condition has four minutes at least. Where it is promised how soon
// something happens, the test looks at what Until returns.
func Until(t testing.TB, timeout time.Duration, what string, holds func() (bool, string)) time.Duration {
	t.Helper()
	timeout = max(timeout, patience)
	began := time.Now()
	for {
		ok, last := holds()
		took := time.Since(began)
		if ok {
			return took
		}
		if took > timeout {
			t.Fatalf("%s: not within %v: %s", what, timeout, last)
		}
		Pause(pollEvery)
	}
}

// Pause lets time pass where the passing of time is what is tested, or between
// two looks at a condition.
func Pause(d time.Duration) { <-time.After(d) }

// ShortDir is a temporary directory for Unix sockets, whose paths have at most 107 bytes. t.TempDir contains the name of the test.
func ShortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "dvtest")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
