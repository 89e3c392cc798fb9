//go:build e2e

package cluster_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestANodeListensOnOnePort: whoever lets that one port through a firewall has let
// through all that a node offers, and nothing else of it can be reached.
func TestANodeListensOnOnePort(t *testing.T) {
	t.Parallel()
	c := harness.Single(t)
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB", "--wait")
	n := c.Nodes[0]
	harness.Until(t, time.Minute, "the node gossips", func() (bool, string) { return len(listens(t, n.PID(), "udp", "07")) > 0, "" })
	for protocol, listening := range map[string]string{"tcp": "0A", "udp": "07"} {
		if got := listens(t, n.PID(), protocol, listening); !slices.Equal(got, []string{n.Address}) {
			t.Errorf("%s: the node listens on %v, want %s alone", protocol, got, n.Address)
		}
	}
}

// listens are the addresses on which a process waits for strangers.
func listens(t *testing.T, pid int, protocol, state string) (addresses []string) {
	t.Helper()
	descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	if err != nil || len(descriptors) == 0 {
		t.Fatalf("descriptors of process %d: %d, %v", pid, len(descriptors), err)
	}
	own := map[string]bool{}
	for _, path := range descriptors {
		if target, err := os.Readlink(path); err == nil { // it may be closed by now
			own[strings.TrimSuffix(strings.TrimPrefix(target, "socket:["), "]")] = true
		}
	}
	for _, family := range []string{"", "6"} {
		table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s%s", pid, protocol, family))
		if family != "" && errors.Is(err, fs.ErrNotExist) {
			continue // a kernel without IPv6
		}
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); len(f) > 9 && f[3] == state && own[f[9]] {
				addresses = append(addresses, addressOf(t, f[1]))
			}
		}
	}
	return addresses
}

// addressOf reads an address as the kernel prints it: words of the machine's order, then
// the port.
func addressOf(t *testing.T, text string) string {
	t.Helper()
	host, port, _ := strings.Cut(text, ":")
	raw, err := hex.DecodeString(host)
	var number uint16
	if _, scanned := fmt.Sscanf(port, "%X", &number); err != nil || scanned != nil {
		t.Fatalf("address %q: %v, %v", text, err, scanned)
	}
	for word := range slices.Chunk(raw, 4) {
		slices.Reverse(word)
	}
	address, _ := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(address.Unmap(), number).String()
}

// TestTheSimulatorNeedsNeitherRootNorPrograms starts a cluster as nobody, who finds no
// program at all, and a guest in it.
func TestTheSimulatorNeedsNeitherRootNorPrograms(t *testing.T) {
	t.Parallel()
	home, err := os.MkdirTemp("", "debvisor-nobody-") // others cannot pass the test's own
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	program, dir := filepath.Join(home, "debvisor"), filepath.Join(home, "try")
	raw, err := os.ReadFile(harness.Binary(t))
	if err = errors.Join(err, os.WriteFile(program, raw, 0o755), os.Mkdir(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	words := []string{"env", "-i", program}
	if os.Geteuid() == 0 {
		const nobody = 65534
		if err := errors.Join(os.Chmod(home, 0o755), os.Chown(dir, nobody, nobody)); err != nil {
			t.Fatal(err)
		}
		words = slices.Concat([]string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}, words)
	}
	c := harness.Start(t, harness.Options{Nodes: 1, Dir: dir, Program: words})
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB", "--wait")
	c.Must("vm", "console", "web", "--replay", "--no-input", "--until", "GUEST-READY", "--timeout", "1m")
}
