package libvirt_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestSANImagesKeepDiscardedClustersWhereTheNodeCan(t *testing.T) {
	t.Parallel()
	onSAN := func(name string) plugins.Source {
		return plugins.Source{Kind: plugins.SourceBlock, Path: "/dev/vms/" + name, Format: api.FormatQCOW2}
	}
	file := plugins.Source{Path: "/pool/file", Format: api.FormatQCOW2}
	spec := bareSpec()
	spec.Disks = []plugins.DiskSpec{{Name: "a", Source: onSAN("a")}, {Name: "b", Source: onSAN("b"), ReadOnly: true},
		{Name: "c", Source: file}}
	text, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	for _, node := range []struct { // the guest migrates from each to the next
		library, qemu uint32
		want          int
	}{{11_003_000, 10_000_000, 1}, {11_003_000, 7_002_000, 0}, {9_005_000, 8_001_000, 1}, {9_000_000, 10_000_000, 0}} {
		d := newFakeDaemon(t)
		d.replies[procLibVersion] = xdrInts(0, node.library)
		d.replies[procVersion] = xdrInts(0, node.qemu)
		text = d.withAccel(t, t.TempDir(), libvirt.AccelTCG, nil).OpenTuned(t, text, onSAN("a"), onSAN("b"), file)
		if strings.Count(text, `discard_no_unref="on"`) != node.want {
			t.Errorf("%+v: got %s", node, text)
		}
	}
}
