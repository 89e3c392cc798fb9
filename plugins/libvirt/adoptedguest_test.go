//go:build lab

package libvirt_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// unlogged is the foreign guest whose serial port is what the text says, and
// whose output nobody keeps.
func unlogged(serial string) string {
	return strings.Replace(foreignXML, `<serial type="pty"><log file="%s" append="on"/></serial>`, serial+"<!-- %s -->", 1)
}

// adoptForeign adopts a running guest with its disks, and returns what it is then.
func (m *machine) adoptForeign(t *testing.T, h *libvirt.Hypervisor, id string) plugins.DomainSpec {
	t.Helper()
	guest, err := h.ForeignGuest(t.Context(), id)
	if err != nil || len(guest.Refusals) > 0 {
		t.Fatalf("it is %+v: %v", guest, err)
	}
	store, pool := m.storage(t)
	spec := m.spec(t)
	spec.ID, spec.Name, spec.Gen, spec.SpecRevision, spec.Boot = id, "default."+guest.Name, 3, 30, nil
	for i, file := range guest.Files {
		linked, err := store.LinkVolume(t.Context(), pool, uuid.NewString(), file)
		if err != nil {
			t.Fatal(err)
		}
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: guest.VM.Disks[i].Name, Source: linked.Source, Bus: "virtio", Cache: guest.VM.Disks[i].Cache})
	}
	if err := h.Adopt(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	return spec
}

func refusedUntilRestart(t *testing.T, err error, parts ...string) {
	t.Helper()
	e := api.AsError(err)
	if err == nil || e.Code != api.CodeConflict || !strings.Contains(e.Next, "debvisor vm restart") {
		t.Errorf("refused with %v, want that a restart is to be done", err)
		return
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%v does not say %q", err, part)
		}
	}
}

func TestAnAdoptedGuestHasItsConsoleAndSnapshotsBeforeItsRestart(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	data := filepath.Join(filepath.Dir(m.config.StateDir), "data.qcow2")
	if out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", data, "8M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	id, _ := m.makeForeignFrom(t, unlogged(`<serial type="pty"/>`), "mail",
		`<disk type="file" device="disk"><driver name="qemu" type="qcow2"/><source file="`+data+`"/><target dev="vdb" bus="virtio"/></disk><graphics type="spice"/>`)
	spec := m.adoptForeign(t, h, id)
	pid := m.pidOf(t, id)

	awaitTick(t, h, id)
	tell(t, h, id, "echo one-$((40+2)) | dd of=/dev/vdb bs=512 count=1 conv=sync,fsync && echo first-$((40+2))", "first-42")
	if log := filepath.Join(m.config.StateDir, id, "console.log"); !fileHas(t, log, "first-42") {
		t.Errorf("what the console showed is not in its log")
	}
	snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: id, Disks: spec.Disks}
	if _, err := h.Snapshot(t.Context(), snapshot); err != nil {
		t.Fatalf("a snapshot of its disks: %v", err)
	}
	tell(t, h, id, "echo two-$((40+2)) | dd of=/dev/vdb bs=512 count=1 conv=sync,fsync && echo second-$((40+2))", "second-42")
	dropped := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: id, Disks: spec.Disks}
	if _, err := h.Snapshot(t.Context(), dropped); err != nil {
		t.Fatal(err)
	}
	if err := h.DeleteSnapshot(t.Context(), dropped); err != nil {
		t.Fatal(err)
	}

	memory := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: id, Disks: spec.Disks, Memory: true}
	_, err := h.Snapshot(t.Context(), memory)
	refusedUntilRestart(t, err, "memory")
	_, err = h.Describe(t.Context(), id)
	refusedUntilRestart(t, err, "disk "+spec.Disks[0].Name, "images/mail.qcow2")
	_, err = h.OpenDisplay(t.Context(), id)
	refusedUntilRestart(t, err, "spice")
	if d := oneDomain(t, h); !d.AsAdopted {
		t.Errorf("that it runs as others started it is not told: %+v", d)
	}
	if now := m.pidOf(t, id); now != pid {
		t.Errorf("process %s became %s", pid, now)
	}
	m.restartAdopted(t, h, spec, snapshot, dropped, memory)
}

// restartAdopted: the snapshots that were taken are there and are gone back to,
// and what was refused can be done.
func (m *machine) restartAdopted(t *testing.T, h *libvirt.Hypervisor, spec plugins.DomainSpec, snapshot, dropped, memory plugins.SnapshotSpec) {
	t.Helper()
	id := spec.ID
	if _, err := h.Stop(t.Context(), id, time.Minute); err != nil {
		t.Fatal(err)
	}
	for _, file := range spec.Disks {
		out, err := exec.Command("qemu-img", "snapshot", "-l", file.Source.Path).CombinedOutput()
		if err != nil || !strings.Contains(string(out), snapshot.ID) || strings.Contains(string(out), dropped.ID) || strings.Contains(string(out), memory.ID) {
			t.Errorf("the snapshots of %s: %v: %s", file.Name, err, out)
		}
	}
	if err := h.RevertSnapshot(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	awaitTick(t, h, id)
	tell(t, h, id, "dd if=/dev/vdb bs=512 count=1 2>/dev/null", "one-42")
	if d := oneDomain(t, h); d.AsAdopted {
		t.Errorf("started anew it is %+v", d)
	}
	if _, err := h.Snapshot(t.Context(), memory); err != nil {
		t.Errorf("with memory, after the restart: %v", err)
	}
	if _, err := h.Describe(t.Context(), id); err != nil {
		t.Errorf("it does not migrate after the restart: %v", err)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
}

func fileHas(t testing.TB, path, text string) bool {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(raw), text)
}

func TestAnAdoptedGuestWithoutAPortOfItsOwnSaysSo(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	out := filepath.Join(filepath.Dir(m.config.StateDir), "serial.out")
	for _, c := range []struct{ name, serial, why string }{
		{"none", "", "no serial port"},
		{"file", `<serial type="file"><source path="` + out + `"/></serial>`, "is connected to a file"},
	} {
		id, _ := m.makeForeignFrom(t, unlogged(c.serial), c.name, "")
		m.adoptForeign(t, h, id)
		_, err := h.Console(t.Context(), id, true)
		refusedUntilRestart(t, err, c.why)
		if _, err := h.Stop(t.Context(), id, 0); err != nil {
			t.Fatal(err)
		}
		if err := h.Remove(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheDisplayOfAnAdoptedGuestIsShown(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	id, _ := m.makeForeign(t, "desk", `<graphics type="spice"/><graphics type="vnc" autoport="yes" listen="127.0.0.1"/><video><model type="vga"/></video>`)
	m.adoptForeign(t, h, id)
	display, err := h.OpenDisplay(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = display.Close() }()
	hello := make([]byte, 4)
	if n, err := display.Read(hello); err != nil || !strings.HasPrefix("RFB 003.008\n", string(hello[:n])) {
		t.Errorf("the display says %q: %v", hello[:n], err)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
}
