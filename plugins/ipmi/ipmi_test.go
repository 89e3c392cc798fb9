package ipmi_test

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/fakeboard"
	"github.com/debvisor/debvisor/plugins/ipmi"
)

func way(at netip.AddrPort, password, program string) *ipmi.Board {
	return ipmi.New(ipmi.Config{At: at, User: fakeboard.User, Program: program, Password: func(context.Context) ([]byte, error) { return []byte(password), nil }})
}

// TestThePasswordIsNoArgument: other users of the machine see the arguments of programs,
// and some their environment.
func TestThePasswordIsNoArgument(t *testing.T) {
	// Not parallel: a process that another test forks would hold the new script open, so that it could not be executed.
	dir := t.TempDir()
	seen, program := filepath.Join(dir, "seen"), filepath.Join(dir, "ipmitool")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n{ echo \"$@\"; env; } >"+seen+"\necho ' 01 00 00'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if power, err := way(netip.MustParseAddrPort("192.0.2.1:623"), fakeboard.Password, program).Power(t.Context()); err != nil || power != api.PowerOn {
		t.Fatalf("got %q, %v", power, err)
	}
	raw, err := os.ReadFile(seen)
	if err != nil || !strings.Contains(string(raw), "192.0.2.1") || strings.Contains(string(raw), fakeboard.Password) {
		t.Errorf("the program saw %s (%v)", raw, err)
	}
}

// TestAnswersThatMakeNoSenseAreNoMachineThatIsOff.
func TestAnswersThatMakeNoSenseAreNoMachineThatIsOff(t *testing.T) {
	t.Parallel()
	for _, said := range []string{"", " 00", " 00 00", "Chassis Power is off", " 0", strings.Repeat("z", 100)} {
		program := filepath.Join(t.TempDir(), "ipmitool")
		if err := os.WriteFile(program, []byte("#!/bin/sh\necho '"+said+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if power, err := way(netip.MustParseAddrPort("192.0.2.1:623"), "x", program).Power(t.Context()); api.CodeOf(err) != api.CodeUnavailable || power != "" {
			t.Errorf("%q means %q, %v", said, power, err)
		}
	}
}
