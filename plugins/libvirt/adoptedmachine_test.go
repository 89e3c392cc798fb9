//go:build lab

package libvirt_test

import (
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

// diskless is foreignXML without its disk.
func diskless() string {
	from, to := strings.Index(foreignXML, "<disk "), strings.Index(foreignXML, "</disk>")+len("</disk>")
	return foreignXML[:from] + "<!-- %s -->" + foreignXML[to:]
}

// An adopted guest without disks is one that others started until it was started
// anew, whatever is edited before.
func TestAnAdoptedGuestWithoutDisksIsSeenAsAdopted(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	id, _ := m.makeForeignFrom(t, diskless(), "thin", "")
	guest, err := h.ForeignGuest(t.Context(), id)
	if err != nil || len(guest.Refusals)+len(guest.Files) > 0 {
		t.Fatalf("it is %+v: %v", guest, err)
	}
	spec := m.spec(t)
	spec.ID, spec.Name, spec.Gen, spec.SpecRevision, spec.Disks = id, "default.thin", 3, 30, nil
	if err := h.Adopt(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	pid := m.pidOf(t, id)
	for _, revision := range []uint64{30, 31} {
		spec.SpecRevision = revision
		if err := h.Update(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		if d := oneDomain(t, h); !d.AsAdopted || d.SpecRevision != revision || len(d.Drift) > 0 {
			t.Errorf("at revision %d it is %+v", revision, d)
		}
	}
	_, err = h.Describe(t.Context(), id)
	refusedUntilRestart(t, err, "cannot reproduce its original virtual hardware")
	_, err = h.Snapshot(t.Context(), plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: id, Memory: true})
	refusedUntilRestart(t, err, "memory")
	if now := m.pidOf(t, id); now != pid {
		t.Errorf("process %s became %s", pid, now)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	if d := oneDomain(t, h); d.AsAdopted || len(d.Pending)+len(d.Drift) > 0 {
		t.Errorf("started anew it is %+v", d)
	}
	if _, err := h.Describe(t.Context(), id); err != nil {
		t.Errorf("started anew it cannot move: %v", err)
	}
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
}

// foreignUEFI starts a guest of somebody else with UEFI, whose variables lie
// beside its disk.
func (m *machine) foreignUEFI(t *testing.T, name string, boot *plugins.BootSpec) (id, variables string) {
	t.Helper()
	const firmware = "/usr/share/OVMF/"
	raw, err := os.ReadFile(firmware + "OVMF_VARS_4M.fd")
	if err != nil {
		t.Fatal(err)
	}
	variables = filepath.Join(filepath.Dir(m.config.StateDir), "images", name+"_VARS.fd")
	if err := os.MkdirAll(filepath.Dir(variables), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(variables, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	system := fmt.Sprintf(`hvm</type><loader readonly="yes" type="pflash">%s</loader><nvram>%s</nvram><kernel>%s</kernel><initrd>%s</initrd><cmdline>%s</cmdline></os>`,
		firmware+"OVMF_CODE_4M.fd", variables, boot.Kernel, boot.Initrd, boot.Args)
	text := strings.Replace(strings.Replace(foreignXML, `hvm</type></os>`, system, 1), `<memory unit="MiB">128</memory>`, `<memory unit="MiB">256</memory>`, 1)
	id, _ = m.makeForeignFrom(t, text, name, "")
	return id, variables
}

// The file that the firmware keeps its variables in stays the guest's, where it
// is, as its disks do.
func TestAnAdoptedGuestKeepsItsFirmwareAndItsVariables(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	requireUEFI(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	id, theirs := m.foreignUEFI(t, "firm", spec.Boot)
	m.awaitLog(t, id, "firmware=uefi")
	guest, err := h.ForeignGuest(t.Context(), id)
	if err != nil || len(guest.Refusals) > 0 || guest.VM.Firmware != "uefi" || guest.Boot.Kernel != spec.Boot.Kernel {
		t.Fatalf("it is %+v: %v", guest, err)
	}
	store, pool := m.storage(t)
	linked, err := store.LinkVolume(t.Context(), pool, uuid.NewString(), guest.Files[0])
	if err != nil {
		t.Fatal(err)
	}
	spec.ID, spec.Name, spec.Gen, spec.SpecRevision = id, "default.firm", 3, 30
	spec.Firmware, spec.MemoryBytes = "uefi", 256*api.MiB
	spec.Disks = []plugins.DiskSpec{{Name: guest.VM.Disks[0].Name, Source: linked.Source, Bus: "virtio", Cache: guest.VM.Disks[0].Cache}}
	pid := m.pidOf(t, id)
	if err := h.Adopt(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	if d := oneDomain(t, h); !d.AsAdopted || d.State != api.InstanceRunning || len(d.Drift) > 0 || m.pidOf(t, id) != pid {
		t.Errorf("adopted it is %+v", d)
	}
	same := func(when string) {
		t.Helper()
		was, err := os.Stat(theirs)
		if err != nil {
			t.Fatal(err)
		}
		is, err := os.Stat(filepath.Join(m.config.StateDir, id, "nvram.fd"))
		if err != nil || !os.SameFile(was, is) {
			t.Errorf("%s the variables are in another file: %v", when, err)
		}
	}
	same("adopted")
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(theirs)
	if err != nil {
		t.Fatal(err)
	}
	kept := changed(t, theirs, before, 1)
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, id, "firmware=uefi")
	if _, err := h.Stop(t.Context(), id, 0); err != nil {
		t.Fatal(err)
	}
	same("started anew")
	if after, err := os.ReadFile(theirs); err != nil || after[len(after)/2] != kept[len(kept)/2] {
		t.Errorf("the next start began with other variables: %v", err)
	}
	if d := oneDomain(t, h); d.Name != spec.Name || d.AsAdopted {
		t.Errorf("it is %+v", d)
	}
	if err := h.Remove(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(theirs); err != nil {
		t.Errorf("the variables of somebody went away with the domain: %v", err)
	}
}
