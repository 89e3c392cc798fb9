//go:build lab

package libvirt_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestUpdaterKeepsItsContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	makeBridge(t, m, "dvbr0")
	makeBridge(t, m, "dvbr1")
	plugintest.Updater(t, plugintest.Updates{
		Open: func(t testing.TB) (plugins.Hypervisor, plugins.Updater) {
			h := m.open(t)
			return h, h.(*libvirt.Hypervisor)
		},
		Spec: func(t testing.TB) plugins.DomainSpec {
			spec := m.spec(t)
			spec.MemoryBytes, spec.MemoryMaxBytes, spec.CPUsMax = 160*api.MiB, 256*api.MiB, 3
			spec.Disks = []plugins.DiskSpec{{Name: "root", Source: m.source(t, "root.raw")}}
			spec.CDROMs = []plugins.CDROMSpec{{Name: "cd", Bus: "scsi"}}
			return spec
		},
		Ready: "GUEST-READY", Source: m.source, Bridges: [2]string{"dvbr0", "dvbr1"},
		Seen: func(t testing.TB, h plugins.Hypervisor, id string, disks, nics int) {
			t.Helper()
			ask(t, h, id, "echo disks $(ls -d /sys/block/[sv]d* | wc -l) nics $(ls -d /sys/class/net/eth* 2>/dev/null | wc -l)",
				regexp.MustCompile(fmt.Sprintf(`\bdisks %d nics %d\b`, disks+1, nics)))
		},
	})
}
