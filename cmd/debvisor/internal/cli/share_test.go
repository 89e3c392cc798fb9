//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestASharedVolumeBelongsToNoNode(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("pool create san --driver san --volume-group vms")
	u.must("vm create db --memory 64MiB --disk 2MiB --pool san")
	u.saysWithout("volume list", "shared", "node1")
}

// showsManualMounts runs on simulated hosts, which mount nothing.
func (u *user) showsManualMounts(t *testing.T) {
	u.says("pool create by-hand --nfs nas.invalid:/vms", "Run as root on node1", "/etc/fstab")
	u.must("pool delete by-hand --yes")
	for line, want := range map[string]string{
		"pool create empty --nfs=": "--nfs is empty",
		"backup-store create by-hand --nfs nas.invalid:/b --recovery-key-out " + filepath.Join(t.TempDir(), "key"): "/etc/fstab",
	} {
		if r := u.run(t, strings.Fields(line)...); r.status == 0 || !strings.Contains(r.out+r.err, want) {
			t.Errorf("%s: got %+v, want a failure with %q", line, r, want)
		}
	}
	for _, point := range []string{"/mnt/debvisor/pools/by-hand", "/mnt/debvisor/backups/by-hand"} {
		if _, err := os.Stat(point); err == nil {
			t.Errorf("%s was created", point)
		}
	}
}
