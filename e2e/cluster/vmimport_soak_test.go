//go:build soak

package cluster_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/lab"
)

func TestSoakImportIntoLVMAndZFS(t *testing.T) {
	if !lab.OnHost() {
		lab.Require(t)
		host := thinHost(t)
		host.ZFS = true
		host.Programs = append(host.Programs, "dmsetup", "qemu-nbd")
		host.Retest(t, "^TestSoakImportIntoLVMAndZFS$")
		return
	}
	g := startWithBlockStorage(t)
	g.Must("pool", "create", "thin", "--driver", "lvm-thin", "--volume-group", "vg0", "--thin-pool", "thin")
	g.Must("pool", "create", "tank", "--driver", "zfs", "--dataset", "tank")
	importTwiceInto(t, g.Cluster, "thin")
	importTwiceInto(t, g.Cluster, "tank")
}
