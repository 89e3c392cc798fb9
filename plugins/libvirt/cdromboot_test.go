package libvirt_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestWithoutABootOrderADriveBootsAfterTheDisks(t *testing.T) {
	t.Parallel()
	for diskOrder, want := range map[int]bool{0: true, 1: false} {
		spec := fullSpec()
		spec.Boot, spec.Disks, spec.CDROMs = nil, spec.Disks[:1], []plugins.CDROMSpec{{Name: "cd"}}
		spec.Disks[0].BootOrder = diskOrder
		text, err := libvirt.Render(spec, "qemu")
		_, drives, _ := strings.Cut(text, `device="cdrom"`)
		if err != nil || strings.Contains(drives, `<boot order="2">`) != want {
			t.Errorf("disk order %d: %v\n%s", diskOrder, err, text)
		}
	}
}
