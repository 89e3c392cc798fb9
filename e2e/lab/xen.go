package lab

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var (
	//go:embed stock-xen-root.sh
	xenRoot string
	//go:embed stock-xen-guest.sh
	xenGuest string
	//go:embed stock-xen-disk.sh
	xenDisk string
	//go:embed stock-xen-boot.sh
	xenBoot string
)

// StartXenHosts boots n emulated machines with Debian's Xen, and ends them with the test. It does not wait for them.
// Each dom0 has the package's dependencies, an empty disk /dev/vdb, and the guest of stock-xen-guest.sh in /srv/guest.
func StartXenHosts(t testing.TB, n int) (hosts []*StockHost) {
	t.Helper()
	const first = 2
	build := xenRoot + `chroot "$tree" bash -c "$2"` + "\n" + xenDisk
	host := startStock(t, build, fmt.Sprintf("XEN_HOSTS=$(seq %d %d)\n%s", first, first+n-1, xenBoot), xenGuest)
	for i := range n {
		hosts = append(hosts, host(first+i))
	}
	return hosts
}

// SharedDir is the directory of this machine that Xen hosts mount at /srv/shared.
func (h *StockHost) SharedDir() string { return filepath.Join(filepath.Dir(h.control), "shared") }

// RetestInDom0 compiles the lab tests of the package in dir, and runs them with the flags on a Xen host that has booted.
// It reports them as subtests of t, like Host.Retest.
func (h *StockHost) RetestInDom0(t *testing.T, dir string, timeout time.Duration, flags ...string) {
	t.Helper()
	binary := filepath.Join(h.SharedDir(), "tests")
	compile := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-tags=e2e,lab", "-ldflags=-s -w", "-o", binary)
	compile.Dir = dir
	compile.Env = append(compile.Environ(), "CGO_ENABLED=0")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("compile the tests: %v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	const script = `cp /srv/shared/tests . && DEBVISOR_DOM0=1 xargs -0 ./tests -test.v -test.parallel=1 >/srv/shared/tests.log 2>&1`
	var result HostResult
	if out, err := h.Run(ctx, script, strings.NewReader(strings.Join(flags, "\x00"))); err != nil {
		t.Errorf("run the tests in the dom0: %v\n%s", err, out)
		result.Status = 1
	}
	printed, err := os.ReadFile(binary + ".log")
	if err != nil {
		t.Fatal(err)
	}
	result.Printed = string(printed)
	result.report(t)
}
