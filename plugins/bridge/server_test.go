package bridge_test

import (
	"bytes"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/plugins"
)

// servers lists the processes of dnsmasq that serve a bridge of this world, or
// any where that is "".
func (w *world) servers(t testing.TB, bridgeName string) []int {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	check(t, err)
	mark := ".conf\x00"
	if bridgeName == "" {
		mark = ""
	}
	var out []int
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil || !bytes.Contains(raw, []byte("dnsmasq\x00")) || !bytes.Contains(raw, []byte("="+w.dir+"/"+bridgeName+mark)) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		check(t, err)
		out = append(out, pid)
	}
	return out
}

// served waits until one process serves the bridge, which is not that one.
func (w *world) served(t testing.TB, bridgeName string, not int) int {
	t.Helper()
	deadline, again := time.After(passTime), time.Tick(20*time.Millisecond)
	for {
		if all := w.servers(t, bridgeName); len(all) == 1 && all[0] != not {
			return all[0]
		}
		select {
		case <-deadline:
			t.Fatalf("the servers of %s are %v, want one that is not %d", bridgeName, w.servers(t, bridgeName), not)
		case <-again:
		}
	}
}

func servedNetwork() plugins.NetworkSpec {
	return plugins.NetworkSpec{Bridge: "inside", Revision: 1, Private: true, NAT: true,
		Gateways: []netip.Prefix{netip.MustParsePrefix("10.80.0.1/24"), netip.MustParsePrefix("fd80::1/64")},
		Hosts:    []plugins.Host{{MAC: "52:54:00:00:00:01", Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.80.0.77"), netip.MustParseAddr("fd80::77")}}}}
}

func (w *world) serve(t testing.TB, n plugins.Network) plugins.NetworkSpec {
	t.Helper()
	spec := servedNetwork()
	_, err := n.Ensure(t.Context(), spec, true)
	check(t, err, n.Settle(t.Context(), plugins.VerdictKeep))
	return spec
}

// unplug takes the stations of a bridge away, so that it can be removed.
func (w *world) unplug(t testing.TB, stations ...*station) {
	t.Helper()
	h := w.handle(t)
	for _, s := range stations {
		link, err := h.LinkByName(s.port.Device)
		check(t, err, h.LinkDel(link))
	}
}

// killed ends a process, and blocks until it has ended and no longer.
func killed(t *testing.T, pid int) {
	t.Helper()
	fd, err := unix.PidfdOpen(pid, 0)
	check(t, err)
	defer func() { _ = unix.Close(fd) }()
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	if ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(passTime/time.Millisecond)); err != nil || ready == 0 {
		t.Fatalf("process %d was killed and is still there: %v", pid, err)
	}
}
