//go:build lab

package libvirt_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// talkingDisk writes a raw disk whose boot sector prints "booted NAME" on the serial port.
func (m *machine) talkingDisk(t *testing.T, name string) string {
	t.Helper()
	code := []byte{0xba, 0xf8, 0x03} // mov dx, 0x3f8
	for _, c := range []byte("booted " + name + "\n") {
		code = append(code, 0xb0, c, 0xee) // mov al, c; out dx, al
	}
	disk := make([]byte, api.MiB)
	copy(disk, append(code, 0xfa, 0xf4)) // cli; hlt
	copy(disk[510:], "\x55\xaa")
	path := filepath.Join(filepath.Dir(m.config.StateDir), "images", name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, disk, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// define defines a stopped domain whose serial port is logged where awaitLog looks.
func (m *machine) define(t *testing.T, osAttributes, devices string) string {
	t.Helper()
	id := uuid.NewString()
	if err := os.MkdirAll(filepath.Join(m.config.StateDir, id), 0o711); err != nil {
		t.Fatal(err)
	}
	_, err := m.client(t).DomainDefineXML(fmt.Sprintf(`<domain type="qemu"><name>d-%.8s</name><uuid>%[1]s</uuid><memory unit="MB">100</memory>
<genid/><os %s><type arch="x86_64" machine="q35">hvm</type></os><features><acpi/></features><devices>%s
<controller type="scsi" model="virtio-scsi"/><serial type="pty"><log file="%s"/></serial></devices></domain>`,
		id, osAttributes, devices, filepath.Join(m.config.StateDir, id, "console.log")))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func rawDisk(kind, source, dev, bus string) string {
	return fmt.Sprintf(`<disk type=%q device="disk"><driver name="qemu" type="raw"/><source %s/><target dev=%q bus=%q/></disk>`,
		kind, source, dev, bus)
}

// bootsTwice starts a domain, adopts it while it runs, and starts it again as a VM.
func (m *machine) bootsTwice(t *testing.T, h *libvirt.Hypervisor, id, want string) {
	t.Helper()
	c := m.client(t)
	if err := c.DomainCreate(m.domain(t, c, id)); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, id, "booted "+want)
	guest, err := h.ForeignGuest(t.Context(), id)
	if err != nil || len(guest.Refusals) > 0 {
		t.Fatalf("%v: %v", guest.Refusals, err)
	}
	store, pool := m.storage(t)
	spec := m.spec(t)
	spec.ID, spec.Boot, spec.MemoryBytes, spec.MemoryMaxBytes = id, nil, guest.VM.MemoryBytes, guest.VM.MemoryMax
	spec.Layout = guest.Hardware.Layout
	spec.GenerationID = guest.Hardware.GenerationID
	for i, d := range guest.VM.Disks {
		linked, err := store.LinkVolume(t.Context(), pool, uuid.NewString(), guest.Files[i])
		if err != nil {
			t.Fatal(err)
		}
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: d.Name, Source: linked.Source, Bus: d.Bus, Cache: d.Cache, BootOrder: d.BootOrder})
	}
	if err := errors.Join(h.Adopt(t.Context(), spec), h.Update(t.Context(), spec)); err != nil {
		t.Fatal(err)
	}
	if err := h.GrowDisk(t.Context(), id, spec.Disks[0].Source, 2*api.MiB); err != nil {
		t.Error(err)
	}
	if d := oneDomain(t, h); len(d.Drift) > 0 || d.Holding || d.Unsettled {
		t.Errorf("the adopted guest is %+v", d)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(filepath.Join(m.config.StateDir, id, "console.log")), h.Start(t.Context(), spec)); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, id, "booted "+want)
	now := oneDomain(t, h).Hardware
	wantKept(t, spec.Layout, now.Layout)
	if spec.Layout.Addresses["disk/vda"] == "" || now.GenerationID == "" || now.GenerationID != spec.GenerationID {
		t.Errorf("the domain had %+v, and the VM has %+v", guest.Hardware, now)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
}

func TestAnAdoptedGuestWithTwoBusesBootsFromTheSameDisk(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	file := func(name string) string { return fmt.Sprintf("file=%q", m.talkingDisk(t, name)) }
	m.bootsTwice(t, h, m.define(t, "", rawDisk("file", file("root"), "vda", "virtio")+rawDisk("file", file("data"), "sda", "scsi")), "root")
}

func TestADiskThatIsALibvirtVolumeIsAdopted(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	path, c := m.talkingDisk(t, "root"), m.client(t)
	id := m.define(t, "", rawDisk("volume", `pool="theirs" volume="root"`, "vda", "virtio"))
	refusedFor := func(id, want string) {
		t.Helper()
		if g, err := h.ForeignGuest(t.Context(), id); err != nil || len(g.Refusals) != 1 || !strings.Contains(g.Refusals[0].Error(), want) {
			t.Errorf("got %v, %v; want only %q", g.Refusals, err, want)
		}
	}
	refusedFor(id, "volume theirs/root, which cannot be found")
	pool := `<pool type="dir"><name>theirs</name><target><path>` + filepath.Dir(path) + `</path></target></pool>`
	if _, err := c.StoragePoolCreateXML(pool, 0); err != nil {
		t.Fatal(err)
	}
	twin := m.define(t, "", rawDisk("file", fmt.Sprintf("file=%q", path), "vda", "virtio"))
	refusedFor(twin, "uses the same file")
	if err := c.DomainUndefine(m.domain(t, c, twin)); err != nil {
		t.Fatal(err)
	}
	m.bootsTwice(t, h, id, "root")
}

func TestAStoppedUEFIDomainIsNotAdoptedAsBIOS(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	requireUEFI(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	g, err := h.ForeignGuest(t.Context(), m.define(t, `firmware="efi"`, ""))
	if err != nil || len(g.Refusals) == 0 || !strings.HasPrefix(g.Refusals[0].Field, "os.") {
		t.Errorf("its firmware is %q: %v, %v", g.VM.Firmware, g.Refusals, err)
	}
}
