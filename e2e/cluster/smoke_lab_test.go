//go:build lab

package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// TestTheSmokeTestOfAReleasePassesOnDebian runs the script of the Release workflow on a fresh Debian 13 host.
func TestTheSmokeTestOfAReleasePassesOnDebian(t *testing.T) {
	lab.Require(t)
	deb := buildPackage(t, newVersion)
	h := stockHost{lab.StartStockContainer(t, packageRelations(t, deb)), t}
	h.until("true")
	h.put(deb, filepath.Base(deb))
	h.put(filepath.Join(harness.Root(t), "packaging/smoke-test.sh"), "smoke-test.sh")

	hasText(t, h.must("bash smoke-test.sh debvisor_*.deb"), "the guest wrote to its serial console")
	hasText(t, h.must("! bash smoke-test.sh debvisor_*.deb"), "already has debvisor")
}
