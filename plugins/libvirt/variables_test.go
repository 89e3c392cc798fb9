//go:build lab

package libvirt_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func requireUEFI(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/usr/share/OVMF"); err != nil {
		if os.Getenv(lab.RequireEnv) == "1" {
			t.Fatal("UEFI firmware is missing: install ovmf")
		}
		t.Skip("this test requires UEFI firmware: install ovmf")
	}
}

// changed writes other variables, as a guest does that chooses another boot entry.
func changed(t *testing.T, file string, raw []byte, by byte) []byte {
	t.Helper()
	raw = bytes.Clone(raw)
	raw[len(raw)/2] ^= by
	if err := os.WriteFile(file, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	return raw
}

// A revert puts the variables of the firmware back to what they were at the
// snapshot, as it does with disks, for a guest that runs and for one that is off.
func TestSnapshotsKeepTheVariablesOfUEFI(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	requireUEFI(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	spec.Firmware, spec.MemoryBytes = "uefi", 256*api.MiB
	m.blankDisks(t, &spec, "root")
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "firmware=uefi")
	snapshot := func() plugins.SnapshotSpec {
		return plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks}
	}
	file := filepath.Join(m.config.StateDir, spec.ID, "nvram.fd")
	read := func() []byte {
		t.Helper()
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	running := snapshot()
	if _, err := h.Snapshot(t.Context(), running); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	first := read()
	change := func(by byte) []byte { return changed(t, file, first, by) }
	second := change(1)
	off := snapshot()
	if _, err := h.Snapshot(t.Context(), off); err != nil {
		t.Fatal(err)
	}
	change(2)
	if _, err := h.Snapshot(t.Context(), off); err != nil { // again, as after a crash
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		spec plugins.SnapshotSpec
		want []byte
	}{"of the guest that ran": {running, first}, "of the one that was off": {off, second}} {
		if err := h.RevertSnapshot(t.Context(), c.spec); err != nil {
			t.Fatal(err)
		}
		if got := read(); !bytes.Equal(got, c.want) {
			t.Errorf("the snapshot %s put back %d other bytes", name, len(got))
		}
	}
	for _, s := range []plugins.SnapshotSpec{running, off} {
		if err := h.DeleteSnapshot(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
	left, err := filepath.Glob(filepath.Join(filepath.Dir(file), "nvram*"))
	if err != nil || len(left) != 1 {
		t.Errorf("after the snapshots are deleted there are %q, %v", left, err)
	}
	if err := h.Remove(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
}

func TestASnapshotKeepsTheTPMStateAlsoOnAnotherNode(t *testing.T) {
	t.Parallel()
	machines := twoMachines(t)
	spec := machines[0].still(t, "sealed", "root")
	spec.TPM = true
	from, to := machines[0].opened(t), machines[1].opened(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	stateOn := func(h *libvirt.Hypervisor, snapshot string) []byte {
		state, err := h.ReadFirmware(t.Context(), spec.ID, snapshot)
		must(err)
		return state[api.FirmwareTPM].Content
	}
	take := func(h *libvirt.Hypervisor) plugins.SnapshotSpec {
		s := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks, TPM: true}
		_, err := h.Snapshot(t.Context(), s)
		must(err)
		return s
	}
	must(from.Start(t.Context(), spec))
	old := take(from)
	keys := stateOn(from, old.ID)
	_, err := from.Stop(t.Context(), spec.ID, 0)
	must(err)
	cleared := changed(t, filepath.Join(machines[0].node.Dir, "lib", "swtpm", spec.ID, "tpm2", "tpm2-00.permall"), keys, 1)

	var sent bytes.Buffer
	must(from.SendHostState(t.Context(), spec.ID, &sent))
	spec.Gen++
	must(to.ReceiveHostState(t.Context(), spec, &sent))
	safety := take(to)
	for _, step := range []struct {
		to   plugins.SnapshotSpec
		want []byte
	}{{old, keys}, {safety, cleared}, {old, keys}} {
		if must(to.RevertSnapshot(t.Context(), step.to)); !bytes.Equal(stateOn(to, ""), step.want) {
			t.Fatal("the rollback has left another TPM state")
		}
	}
	must(to.Start(t.Context(), spec))
	if same := alike(stateOn(to, ""), keys); same < len(keys)*9/10 {
		t.Errorf("the guest's TPM is like that of the snapshot in %d of %d bytes", same, len(keys))
	}
	must(to.DeleteSnapshot(t.Context(), old))
	must(to.DeleteSnapshot(t.Context(), safety))
	if left, _ := filepath.Glob(filepath.Join(machines[1].config.StateDir, spec.ID, "tpm-*")); len(left) > 0 {
		t.Errorf("the deleted snapshots have left %q", left)
	}
}
