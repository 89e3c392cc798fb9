//go:build lab

package libvirt_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// foreignXML is a guest as virt-install makes it, in short. It takes name, UUID,
// disk, further devices and the file that keeps what its console prints.
const foreignXML = `<domain type="qemu"><name>%s</name><uuid>%s</uuid><memory unit="MiB">128</memory><vcpu>1</vcpu>
<os><type arch="x86_64" machine="q35">hvm</type></os><features><acpi/><apic/></features>
<devices><disk type="file" device="disk"><driver name="qemu" type="qcow2"/><source file="%s"/><target dev="vda" bus="virtio"/></disk>%s
<serial type="pty"><log file="%s" append="on"/></serial><channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
<rng model="virtio"><backend model="random">/dev/urandom</backend></rng></devices></domain>`

// makeForeign starts a guest of somebody else from a disk of its own.
func (m *machine) makeForeign(t testing.TB, name, more string) (id, disk string) {
	t.Helper()
	return m.makeForeignFrom(t, foreignXML, name, more)
}

func (m *machine) makeForeignFrom(t testing.TB, text, name, more string) (id, disk string) {
	t.Helper()
	images := filepath.Join(filepath.Dir(m.config.StateDir), "images")
	if err := os.MkdirAll(images, 0o755); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(m.guest.Disk)
	if err != nil {
		t.Fatal(err)
	}
	id, disk = uuid.NewString(), filepath.Join(images, name+".qcow2")
	// Where a guest of ours has it, so that the test can look at its console.
	log := filepath.Join(m.config.StateDir, id, "console.log")
	if err := os.MkdirAll(filepath.Dir(log), 0o711); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(disk, content, 0o600); err != nil {
		t.Fatal(err)
	}
	c := m.client(t)
	if _, err := c.DomainDefineXML(fmt.Sprintf(text, name, id, disk, more, log)); err != nil {
		t.Fatal(err)
	}
	d := m.domain(t, c, id)
	if err := c.DomainSetAutostart(d, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := c.DomainCreateWithFlags(d, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // a test that failed leaves nothing behind
		if d, err := c.DomainLookupByUUID(golibvirt.UUID(uuid.MustParse(id))); err == nil {
			_ = c.DomainDestroy(d)
		}
	})
	return id, disk
}

func (m *machine) storage(t testing.TB) (*dir.Storage, plugins.PoolSpec) {
	t.Helper()
	store, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return store, plugins.PoolSpec{Name: "local", Path: filepath.Join(filepath.Dir(m.config.StateDir), "pool")}
}

func TestForeignGuestsAreAdopted(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	store, pool := m.storage(t)
	plugintest.Adopt(t, plugintest.AdoptedGuests{
		Open: func(t testing.TB) interface {
			plugins.Hypervisor
			plugins.Foreign
			plugins.Adopter
		} {
			return m.open(t).(*libvirt.Hypervisor)
		},
		Storage: store, Pool: pool, Spec: m.spec,
		Make: func(t testing.TB, name string) string { id, _ := m.makeForeign(t, name, ""); return id },
	})
}

// pidOf is QEMU's process of a guest.
func (m *machine) pidOf(t testing.TB, id string) string {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		args, err := os.ReadFile(file)
		if err == nil && strings.HasPrefix(string(args), "/usr/bin/qemu-system-") && strings.Contains(string(args), "\x00-uuid\x00"+id+"\x00") {
			return filepath.Base(filepath.Dir(file))
		}
	}
	t.Fatalf("no QEMU process runs %s", id)
	return ""
}

// awaitLog waits until the guest of somebody else has printed a text.
func (m *machine) awaitLog(t testing.TB, id, text string) {
	t.Helper()
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	for deadline := time.After(bootTimeout); ; {
		raw, err := os.ReadFile(filepath.Join(m.config.StateDir, id, "console.log"))
		if err == nil && strings.Contains(string(raw), text) {
			return
		}
		select {
		case <-deadline:
			t.Fatalf("it has not printed %q within %v: %q, %v", text, bootTimeout, raw, err)
		case <-poll.C:
		}
	}
}

func TestAnAdoptedGuestGoesOnAndKeepsItsDisks(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	makeBridge(t, m, "dvbr0")
	data := filepath.Join(filepath.Dir(m.config.StateDir), "data.raw")
	if err := os.WriteFile(data, make([]byte, 8*api.MiB), 0o600); err != nil {
		t.Fatal(err)
	}
	id, disk := m.makeForeign(t, "mail", `<disk type="file" device="disk"><driver name="qemu" type="raw" cache="none"/><source file="`+data+`"/><target dev="vdb" bus="virtio"/></disk>
<disk type="file" device="cdrom"><target dev="sda" bus="sata"/><readonly/></disk>
<interface type="bridge"><mac address="52:54:00:aa:bb:cc"/><source bridge="dvbr0"/><model type="virtio"/></interface>
<graphics type="spice"/><sound model="ich9"/>`)
	m.awaitLog(t, id, "GUEST-READY")

	guest, err := h.ForeignGuest(t.Context(), "mail")
	if err != nil || len(guest.Refusals) > 0 || len(guest.VM.Disks) != 2 || !slices.Equal(guest.Bridges, []string{"dvbr0"}) {
		t.Fatalf("it is %+v: %v", guest, err)
	}
	for _, part := range []string{"spice", "sound", "cdrom sda"} {
		if !slices.ContainsFunc(guest.Changes, func(s string) bool { return strings.Contains(s, part) }) {
			t.Errorf("that %s goes is not told: %q", part, guest.Changes)
		}
	}
	store, pool := m.storage(t)
	spec := m.spec(t)
	spec.ID, spec.Name, spec.Gen, spec.SpecRevision, spec.Boot = id, "default.mail", 3, 30, nil
	for i, file := range guest.Files {
		linked, err := store.LinkVolume(t.Context(), pool, uuid.NewString(), file)
		if err != nil {
			t.Fatal(err)
		}
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: guest.VM.Disks[i].Name, Source: linked.Source, Bus: "virtio", Cache: guest.VM.Disks[i].Cache})
	}
	spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:aa:bb:cc"}}
	pid := m.pidOf(t, id)
	if err := h.Adopt(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	tell(t, h, id, "echo before-$((40+2)) | dd of=/dev/vdb bs=512 count=1 conv=sync,fsync && echo written-$((40+2))", "written-42")
	if now := m.pidOf(t, id); now != pid {
		t.Fatalf("process %s became %s", pid, now)
	}
	d := oneDomain(t, h)
	if d.Gen != 3 || len(d.Drift) > 0 || len(d.Pending) == 0 || d.Holding {
		t.Errorf("the guest is %+v", d)
	}
	m.editAdopted(t, h, spec)
	if now := m.pidOf(t, id); now != pid {
		t.Errorf("process %s became %s", pid, now)
	}
	if _, err := h.Stop(t.Context(), id, time.Minute); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("qemu-img", "check", "-U", disk).CombinedOutput(); err != nil {
		t.Errorf("the disk: %v: %s", err, out)
	}
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatalf("from the definition of ours: %v", err)
	}
	awaitTick(t, h, id)
	tell(t, h, id, "dd if=/dev/vdb bs=512 count=1 2>/dev/null", "before-42")
	if d := oneDomain(t, h); d.Name != "default.mail" || len(d.Drift)+len(d.Pending) > 0 {
		t.Errorf("started anew it is %+v", d)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
}

// editAdopted: an edit reaches it as any guest of ours, and its disks stay.
func (m *machine) editAdopted(t *testing.T, h *libvirt.Hypervisor, spec plugins.DomainSpec) {
	t.Helper()
	spec.SpecRevision, spec.Disks[1].Limits = 31, api.IOLimits{WriteIOPSMax: 900}
	if err := h.Update(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	if d := oneDomain(t, h); d.SpecRevision != 31 || len(d.Drift) > 0 || len(d.Pending) == 0 || d.Holding || d.Unsettled {
		t.Errorf("after an edit the guest is %+v", d)
	}
	if err := h.GrowDisk(t.Context(), spec.ID, spec.Disks[1].Source, 16*api.MiB); err != nil {
		t.Error(err)
	}
	auto, err := m.client(t).DomainGetAutostart(m.domain(t, m.client(t), spec.ID))
	if err != nil || auto != 0 {
		t.Errorf("libvirt would start it by itself: %d, %v", auto, err)
	}
	_, err = h.Describe(t.Context(), spec.ID)
	if api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "adopted") {
		t.Errorf("it would migrate: %v", err)
	}
}

func oneDomain(t testing.TB, h plugins.Hypervisor) plugins.Domain {
	t.Helper()
	all, err := h.Domains(t.Context())
	if err != nil || len(all) != 1 {
		t.Fatalf("ours are %+v: %v", all, err)
	}
	return all[0]
}
