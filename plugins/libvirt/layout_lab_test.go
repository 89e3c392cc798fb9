//go:build lab

package libvirt_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

// startAgain starts a guest with the layout of its last start, and checks that no device has moved.
func startAgain(t *testing.T, h plugins.Hypervisor, spec *plugins.DomainSpec) {
	t.Helper()
	layout := func() api.DeviceLayout {
		all, err := h.Domains(t.Context())
		if err != nil || len(all) != 1 {
			t.Fatalf("%+v, %v", all, err)
		}
		return all[0].Hardware.Layout
	}
	spec.Layout = layout()
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	if err := h.Remove(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
	if err := h.Start(t.Context(), *spec); err != nil {
		t.Fatal(err)
	}
	wantKept(t, spec.Layout, layout())
}

func TestAGuestFindsItsDevicesWhereTheyWere(t *testing.T) {
	lab.Require(t)
	guest := lab.UdevGuestFor(t)
	m := newMachine(t)
	h := m.opened(t)
	_ = makeBridge(t, m, "dvbr0")
	m.guest = guest
	disk := func(name string) plugins.DiskSpec {
		return plugins.DiskSpec{Name: name, Source: m.source(t, name), Serial: name, Cache: "writeback"}
	}
	spec := m.spec(t)
	spec.MemoryBytes = 320 * api.MiB
	spec.GenerationID = uuid.NewString()
	spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:00:00:01"}}
	spec.Disks = []plugins.DiskSpec{disk("root")}
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, spec.ID, "GUEST-READY")
	spec.NICs = append(spec.NICs, plugins.NICSpec{Bridge: "dvbr0", MAC: "52:54:00:00:00:02"})
	spec.Disks = append(spec.Disks, disk("late"))
	given(t, h, &spec)
	check := func() {
		t.Helper()
		for command, want := range map[string]string{
			"cat /sys/class/net/enp9s0/address":                  "52:54:00:00:00:02",
			"cat /sys/block/vda/serial; readlink /sys/block/vda": `root.*0000:05:00\.0`,
			"cat /sys/block/vdb/serial; readlink /sys/block/vdb": `late.*0000:08:00\.0`,
			"ls /sys/bus/acpi/devices":                           "QEMUVGID",
		} {
			ask(t, h, spec.ID, "echo $("+command+")", regexp.MustCompile(want))
		}
	}
	check()
	// A conventional NIC needs a bridge, and a video card wants the slot of the first root ports.
	spec.NICs = append(spec.NICs[1:], plugins.NICSpec{Bridge: "dvbr0", MAC: "52:54:00:00:00:03", Model: api.NICE1000PCI})
	spec.Disks = append(spec.Disks, disk("new"))
	spec.Video = api.VideoVGA
	startAgain(t, h, &spec)
	m.awaitLog(t, spec.ID, "GUEST-READY")
	check()
	ask(t, h, spec.ID, "yes | dd of=/dev/vdc bs=4k count=64 conv=fsync; dd if=/dev/zero of=/dev/vdc bs=4k count=64 conv=fsync && "+
		"echo left-$(head -c 262144 /dev/vdc | tr -d '\\0' | wc -c)", regexp.MustCompile(`left-0\b`))
}

func TestLibvirtAcceptsKeptLayoutsOfEveryKind(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.opened(t)
	_ = makeBridge(t, m, "dvbr0")
	for _, machine := range []string{api.MachineQ35, api.MachineI440FX} {
		for _, slot := range []int{0, 18} {
			spec := m.importedSpec(t)
			spec.Machine = machine
			spec.Paused = true
			spec.SCSIController = api.SCSILSI
			spec.NICs[0].PCISlot = slot
			spec.NICs[1].PCISlot = 0
			if err := h.Start(t.Context(), spec); err != nil {
				t.Fatal(err)
			}
			for i := range api.DisksMax - len(spec.Disks) {
				name := fmt.Sprint("more", i)
				bus := []string{"virtio", "scsi", "virtio", "sata"}[i%4]
				spec.Disks = slices.Insert(spec.Disks, 0, plugins.DiskSpec{Name: name, Source: m.source(t, name), Bus: bus, Cache: "writeback"})
			}
			startAgain(t, h, &spec)
			spec.NICs = spec.NICs[1:]
			spec.NICs[0].Model = api.NICVirtio
			for i := range api.NICsMax - 1 {
				spec.NICs = append(spec.NICs, plugins.NICSpec{Bridge: "dvbr0", MAC: fmt.Sprintf("52:54:00:00:01:%02x", i)})
			}
			startAgain(t, h, &spec)
			spec.Disks = spec.Disks[20:]
			spec.NICs[1].Model = api.NICRTL
			startAgain(t, h, &spec)
			if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
				t.Fatal(err)
			}
			if err := h.Remove(t.Context(), spec.ID); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestMemoryFromAFileContinuesWithANewGenerationID(t *testing.T) {
	t.Parallel()
	disk := blockSource(lab.BlockDeviceFor(t, 4*api.MiB))
	m := newMachine(t)
	m.config.Snapshots = plugins.SnapshotKinds{plugins.SourceBlock: shelf{disk.Path: {}}}
	h := m.opened(t)
	saved := uuid.NewString()
	spec := m.spec(t)
	spec.GenerationID = saved
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: disk}}
	noError(t, h.Start(t.Context(), spec))
	snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks, Memory: true}
	taken, err := h.Snapshot(t.Context(), snapshot)
	noError(t, err)
	snapshot.Machine = taken.Machine
	_, err = h.Stop(t.Context(), spec.ID, 0)
	noError(t, err)
	spec.GenerationID = uuid.NewString()
	noError(t, h.StartSnapshot(t.Context(), spec, snapshot))
	d := given(t, h, &spec)
	if id := d.Hardware.GenerationID; id == "" || id == saved || d.RequestedGenerationID != spec.GenerationID || len(d.Pending) > 0 {
		t.Errorf("memory that was saved with the generation ID %s continues as %+v", saved, d)
	}
	spec.GenerationID = d.Hardware.GenerationID
	if d := given(t, h, &spec); len(d.Pending) > 0 {
		t.Errorf("with the ID that libvirt chose, %q is pending", d.Pending)
	}
}
