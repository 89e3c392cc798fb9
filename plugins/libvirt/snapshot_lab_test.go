//go:build lab

package libvirt_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestSnapshotterKeepsItsContract(t *testing.T) {
	t.Parallel()
	plugintest.Snapshotter(t, snapshotters(newMachine(t)))
}

// TestSnapshotsOfDisksInFilesAndInCeph: one disk is a file, the other an image in
// Ceph, which are taken while the guest stands still.
func TestSnapshotsOfDisksInFilesAndInCeph(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	store, pool := cephPool(t, m.node)
	m.config.Snapshots = plugins.SnapshotKinds{plugins.SourceRBD: store}
	s := snapshotters(m)
	s.Spec = func(t testing.TB) plugins.DomainSpec {
		spec := m.spec(t)
		m.blankDisks(t, &spec, "root")
		data := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatRaw, SizeBytes: 8 * api.MiB})
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: "data", Source: data.Source, Bus: "virtio"})
		return spec
	}
	inFile := s.Names
	s.Names = func(t testing.TB, disk plugins.DiskSpec) []string {
		if disk.Source.File() {
			return inFile(t, disk)
		}
		names, err := store.SnapshotNames(t.Context(), disk)
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	plugintest.Snapshotter(t, s)
}

// TestAGuestThatWasLeftStandingGoesOn: a process that dies between the halt of a
// guest and its going on leaves a note, and the next one that looks heeds it. A
// guest that somebody else has paused stays so.
func TestAGuestThatWasLeftStandingGoesOn(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	leaveStill(t, m, spec.ID)
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	c := m.client(t)
	pause := func() {
		if err := c.DomainSuspend(m.domain(t, c, spec.ID)); err != nil {
			t.Fatal(err)
		}
	}
	state := func() string {
		all, err := h.Domains(t.Context())
		if err != nil || len(all) != 1 {
			t.Fatalf("%+v, %v", all, err)
		}
		return all[0].State
	}
	pause()
	if got := state(); got != api.InstancePaused {
		t.Errorf("a guest that was paused by others is %s", got)
	}
	leaveStill(t, m, spec.ID)
	for range 2 {
		if got := state(); got != api.InstanceRunning {
			t.Errorf("a guest that was left standing is %s", got)
		}
	}
	if now, _, err := c.DomainGetState(m.domain(t, c, spec.ID), 0); err != nil || now != 1 {
		t.Errorf("libvirt says %d, %v; want running", now, err)
	}
	pause()
	if got := state(); got != api.InstancePaused {
		t.Errorf("a guest that was paused by others again is %s", got)
	}
}

func TestSavedMemoryLoadsAfterItsISOWasReplacedOrDeleted(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	ctx := t.Context()
	spec := m.spec(t)
	m.blankDisks(t, &spec, "root")
	upload := func() plugins.Source {
		path := filepath.Join(filepath.Dir(spec.Disks[0].Source.Path), uuid.NewString()+".raw")
		noError(t, os.WriteFile(path, bytes.Repeat([]byte("data"), 1<<18), 0o644))
		return plugins.Source{Path: path, Format: api.FormatRaw}
	}
	insert := func(iso plugins.Source) {
		spec.CDROMs = []plugins.CDROMSpec{{Name: "scsi", Bus: "scsi", Source: iso}, {Name: "sata", Source: iso}}
	}
	insert(upload())
	noError(t, h.Start(ctx, spec))
	awaitTick(t, h, spec.ID)
	typed(t, h, spec.ID, "echo saved >/tmp/thought")
	snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks, Memory: true}
	taken, err := h.Snapshot(ctx, snapshot)
	noError(t, err)
	snapshot.Machine = taken.Machine
	if listed, err := h.ListSnapshots(ctx, spec.Disks[0]); err != nil || len(listed) != 1 {
		t.Fatalf("the disk of the running guest has the snapshots %v, %v", listed, err)
	}
	for _, next := range []struct {
		iso  plugins.Source
		want string
	}{{upload(), "saved data"}, {plugins.Source{}, "saved"}} {
		_, err = h.Stop(ctx, spec.ID, 0)
		noError(t, err)
		noError(t, os.Remove(spec.CDROMs[0].Source.Path))
		insert(next.iso)
		noError(t, h.RevertSnapshot(ctx, snapshot))
		noError(t, h.StartSnapshot(ctx, spec, snapshot))
		if got := typed(t, h, spec.ID, "cat /tmp/thought; head -c 4 /dev/sr0 2>/dev/null"); got != next.want {
			t.Errorf("the guest answers %q, want %q", got, next.want)
		}
	}
}
