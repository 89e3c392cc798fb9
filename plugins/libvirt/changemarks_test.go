package libvirt

import (
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

type namedStorage struct {
	plugins.DiskSnapshots
	plugins.SnapshotDiffs
	name string
}

func TestBlockDevicesAreComparedByTheirOwnStorage(t *testing.T) {
	lvm, zfs := namedStorage{name: "lvm"}, namedStorage{name: "zfs"}
	h := &Hypervisor{disks: plugins.SnapshotKinds{plugins.SourceBlock: lvm, plugins.SnapshotsOfZvols: zfs}}
	for path, want := range map[string]namedStorage{"/dev/vg/volume-1": lvm, "/dev/zvol/tank/volume-1": zfs} {
		if got := h.diffsOf(plugins.DiskSpec{Source: plugins.Source{Kind: plugins.SourceBlock, Path: path}}); got != want {
			t.Errorf("%s: got %v", path, got)
		}
	}
}
