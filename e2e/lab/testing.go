package lab

import (
	"os"
	"testing"
)

// RequireEnv names the environment variable that turns a skip for want of
// libvirt into a failure.
const RequireEnv = "DEBVISOR_REQUIRE_LIBVIRT"

// Note begins a line of a test's log that is shown at the end of all tests,
// even when the test has passed.
const Note = "NOTE: "

// StartLibvirt starts n libvirt daemons for a test and ends them with it.
// One that ends by itself is started again, as on a host, and that is noted.
// Where labs cannot run it skips the test and says why; it fails instead when
// DEBVISOR_REQUIRE_LIBVIRT is 1.
func StartLibvirt(t testing.TB, n int) *Lab {
	t.Helper()
	Require(t)
	return startLibvirt(t, n, Config{})
}

func startLibvirt(t testing.TB, n int, config Config) *Lab {
	t.Helper()
	l, err := Start(t.Context(), n, config)
	if err != nil {
		t.Fatalf("start %d libvirt nodes: %v", n, err)
	}
	t.Cleanup(func() {
		for _, n := range l.Nodes() {
			if t.Failed() {
				n.awaitEnd()
			}
			for _, how := range n.Ends() {
				t.Logf("%slibvirtd of %s ended by itself, %s; it was started again as its unit does", Note, n.Name, how)
			}
			if t.Failed() || len(n.Ends()) > 0 {
				t.Logf("the last words of libvirtd of %s:\n%s", n.Name, n.lastWords())
			}
		}
		if err := l.Close(); err != nil {
			t.Errorf("end libvirt nodes: %v", err)
		}
	})
	return l
}

// Require skips or fails a test on a machine where labs cannot run.
func Require(t testing.TB) {
	t.Helper()
	err := Unavailable()
	switch {
	case err == nil:
	case os.Getenv(RequireEnv) == "1":
		t.Fatalf("%v", err)
	default:
		t.Skipf("requires a libvirt lab: %v", err)
	}
}
