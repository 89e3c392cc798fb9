//go:build lab

package libvirt_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

func TestPhysicalSlotsNameTheInterfaces(t *testing.T) {
	lab.Require(t)
	guest := lab.VMwareGuestFor(t)
	for _, firmware := range []string{"bios", "uefi"} {
		t.Run(firmware, func(t *testing.T) {
			m := newMachine(t)
			h := m.opened(t)
			_ = makeBridge(t, m, "dvbr0")
			m.guest = guest
			spec := m.spec(t)
			spec.Firmware = firmware
			spec.MemoryBytes = 320 * api.MiB
			spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:00:00:01", PhysicalSlot: 192, Model: api.NICE1000},
				{Bridge: "dvbr0", MAC: "52:54:00:00:00:02", PhysicalSlot: 33, Model: api.NICE1000PCI},
				{Bridge: "dvbr0", MAC: "52:54:00:00:00:03", PhysicalSlot: 256}}
			if err := h.Start(t.Context(), spec); err != nil {
				t.Fatal(err)
			}
			m.awaitLog(t, spec.ID, "GUEST-READY")
			shows := func(want string) {
				t.Helper()
				ask(t, h, spec.ID, "sleep 3; echo $(ls /sys/class/net) $(cat /sys/class/net/ens*/address)", regexp.MustCompile(want))
			}
			shows(`ens192 ens256 ens33 lo \S+:01 \S+:03 \S+:02`)
			spec.NICs = append(spec.NICs[:2], plugins.NICSpec{Bridge: "dvbr0", MAC: "52:54:00:00:00:04"})
			if d := given(t, h, &spec); len(d.Pending)+len(d.Drift) > 0 {
				t.Errorf("pending %q, drift %q", d.Pending, d.Drift)
			}
			shows(`enp\w+ ens192 ens33 lo`)
			spec.NICs[2].PhysicalSlot = 224
			if d := given(t, h, &spec); !strings.Contains(strings.Join(d.Pending, " "), "physical_slot") {
				t.Errorf("pending %q", d.Pending)
			}
			startAgain(t, h, &spec)
			m.awaitLog(t, spec.ID, "GUEST-READY")
			shows(`ens192 ens224 ens33 lo \S+:01 \S+:04 \S+:02`)
		})
	}
}

func TestAWindowsSeedIsEjectedAtOnce(t *testing.T) {
	m := newMachine(t)
	h := m.opened(t)
	spec := m.spec(t)
	spec.Windows = true
	spec.Seed = windowsSettings()
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	file := regexp.MustCompile(`/[^']*/seed\.iso`).FindString(m.liveXML(t, spec.ID))
	spec.Seed = nil
	d := given(t, h, &spec)
	image, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if left := files(t, image); len(left["user-data"]+left["autounattend.xml"]) > 0 || strings.Contains(m.liveXML(t, spec.ID), file) {
		t.Errorf("the guest still has its seed, or the file has %q; pending %q", left, d.Pending)
	}
}
