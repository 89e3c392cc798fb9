//go:build lab

package libvirt_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func succeed(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func (m *machine) opened(t testing.TB) *libvirt.Hypervisor {
	h := m.open(t).(*libvirt.Hypervisor)
	t.Cleanup(func() { _ = h.Close() })
	return h
}

func (m *machine) filePool(t testing.TB) (*dir.Storage, plugins.PoolSpec) {
	store, err := dir.Open(dir.Config{})
	succeed(t, err)
	return store, plugins.PoolSpec{Name: "local", Path: filepath.Join(filepath.Dir(m.config.StateDir), "pool, of backups")}
}

func captureAll(t testing.TB, h plugins.Changes, spec plugins.DomainSpec, since string) (plugins.Capture, string) {
	t.Helper()
	mark := uuid.NewString()
	c, err := h.CaptureDisks(t.Context(), plugins.CaptureSpec{DomainID: spec.ID, Disks: spec.Disks, Series: spec.ID, Mark: mark,
		Since: since})
	succeed(t, err)
	return c, mark
}

// changesRig has a guest whose first disk is on virtio, and whose second one is on SCSI.
func changesRig(t *testing.T, m *machine, disks ...plugintest.TrackedDisk) plugintest.ChangesRig {
	spec := m.spec(t)
	disks[1].Bus = "scsi"
	return plugintest.ChangesRig{
		Open: func(t testing.TB) plugintest.Tracking { return m.opened(t) }, Spec: spec, Disks: disks,
		Booted: func(t testing.TB, h plugintest.Tracking, n int) { booted(t, h, spec.ID, n) },
		Write: func(t testing.TB, h plugintest.Tracking, spec plugins.DomainSpec, disk int, offset int64, text string) {
			line := fmt.Sprintf("echo 1 >/sys/block/sda/device/rescan; "+
				"echo -n %s | dd of=%s bs=512 seek=%d conv=sync,notrunc,fsync 2>/dev/null; echo $?",
				text, []string{"/dev/vda", "/dev/sda"}[disk], offset/512)
			if got := typed(t, h, spec.ID, line); got != "0" {
				t.Fatalf("the guest's write ended with %q", got)
			}
		},
		Kill: func(t testing.TB, h plugintest.Tracking) {
			m.kill(t, spec.ID)
			for deadline := time.Now().Add(bootTimeout); time.Now().Before(deadline); <-time.After(50 * time.Millisecond) {
				if all, err := h.Domains(t.Context()); err == nil && all[0].State != api.InstanceRunning {
					return
				}
			}
		},
	}
}

func TestChangesOfFilesKeepTheirContract(t *testing.T) {
	t.Parallel()
	machines := twoMachines(t)
	store, pool := machines[0].filePool(t)
	pool.Shared = true
	succeed(t, os.Mkdir(pool.Path, 0o755), os.WriteFile(filepath.Join(pool.Path, ".debvisor-shared"), nil, 0o644))
	rig := changesRig(t, machines[0], plugintest.TrackedDisk{Store: store, Pool: pool, Format: api.FormatQCOW2},
		plugintest.TrackedDisk{Store: store, Pool: pool, Format: api.FormatRaw, Volatile: true})
	rig.Migrate = func(t testing.TB, h plugintest.Tracking, spec plugins.DomainSpec) plugintest.Tracking {
		from, to := h.(*libvirt.Hypervisor), machines[1].opened(t)
		a := announced(t, from, spec, spec.Disks[0].Source.Path, spec.Disks[0].Source)
		a.Files[spec.Disks[1].Source.Path] = spec.Disks[1].Source
		sent, received := move(t, from, to, plugins.Departure{ID: spec.ID, Gen: spec.Gen, DowntimeLimit: time.Second}, a,
			func() error { return nil })
		succeed(t, sent, received, to.Continue(t.Context(), spec.ID, spec.Gen+1))
		return to
	}
	plugintest.Changes(t, rig)
}

// trackIn lets the machine keep marks in Ceph, which only its own network reaches.
func (m *machine) trackIn(t *testing.T, ceph plugins.DiskSnapshots) {
	ns, err := libvirt.NetNS(m.node.Socket)
	m.config.Snapshots = plugins.SnapshotKinds{plugins.SourceRBD: ceph}
	m.config.QemuNBD = filepath.Join(t.TempDir(), "qemu-nbd")
	succeed(t, err, os.WriteFile(m.config.QemuNBD, []byte("#!/bin/sh\nexec nsenter --net="+ns+" qemu-nbd \"$@\"\n"), 0o700))
}

func TestChangesInCephKeepTheirContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	ceph, cephSpec := cephPool(t, m.node)
	m.trackIn(t, ceph)
	files, pool := m.filePool(t)
	plugintest.Changes(t, changesRig(t, m, plugintest.TrackedDisk{Store: ceph, Pool: cephSpec, Format: api.FormatRaw,
		Granularity: 4 * api.MiB},
		plugintest.TrackedDisk{Store: files, Pool: pool, Format: api.FormatQCOW2}))
}

// TestAFullScratchFileFailsOnlyTheReader keeps the disk and the node's directory on one small file system.
func TestAFullScratchFileFailsOnlyTheReader(t *testing.T) {
	t.Parallel()
	small := smallFileSystem(t, "48m")
	m := newMachine(t)
	m.config.StateDir = filepath.Join(small, "state")
	h, spec := m.opened(t), m.spec(t)
	store, pool := m.filePool(t)
	v := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 64 * api.MiB})
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: v.Source, Cache: "writeback"}}
	succeed(t, h.Start(t.Context(), spec))
	booted(t, h, spec.ID, 1)
	fill := func(mebibytes int) {
		line := fmt.Sprintf("dd if=/dev/urandom of=/dev/vda bs=1M count=%d conv=fsync 2>/dev/null; echo $?", mebibytes)
		if got := typed(t, h, spec.ID, line); got != "0" {
			t.Fatalf("the guest's write ended with %q", got)
		}
	}
	fill(20)
	c, _ := captureAll(t, h, spec, "")
	fill(30) // it needs 10 MiB more, which the scratch file must leave
	view, err := c.Disk(t.Context(), 0)
	succeed(t, err)
	_, err = view.ReadAt(make([]byte, 512), 0)
	_, listed := view.Allocated(t.Context(), plugins.Range{Length: view.Size()})
	if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "scratch") || listed == nil {
		t.Errorf("the reader got %v and %v, want CodeUnavailable that names the scratch space", err, listed)
	}
	succeed(t, c.Close(t.Context(), false))
	c, _ = captureAll(t, h, spec, "")
	if got := typed(t, h, spec.ID, "blkdiscard /dev/vda -l 1048576; head -c 512 /dev/vda | tr -d '\\0' | wc -c"); got != "0" {
		t.Errorf("%s bytes survive a discard during a capture", got)
	}
	view, err = c.Disk(t.Context(), 0)
	succeed(t, err)
	p := make([]byte, 512)
	if _, err := view.ReadAt(p, 0); err != nil || bytes.Equal(p, make([]byte, 512)) {
		t.Errorf("the next capture lost what the guest discarded: %v", err)
	}
	_, err = h.Stop(t.Context(), spec.ID, 0)
	succeed(t, err, c.Close(t.Context(), true))
}

func TestHostStateIsRestoredUnderAnotherID(t *testing.T) {
	t.Parallel()
	requireUEFI(t)
	m := newMachine(t)
	h, spec := m.opened(t), m.still(t, "sealed", "root")
	spec.Firmware, spec.TPM, spec.MemoryBytes, spec.Paused = "uefi", true, 256*api.MiB, true
	filesOf := func(id string) map[string][]byte {
		return stateOf(t, filepath.Join(m.node.Dir, "lib", "swtpm", id), filepath.Join(m.config.StateDir, id))
	}
	succeed(t, h.Start(t.Context(), spec))
	c, _ := captureAll(t, h, spec, "")
	want := filesOf(spec.ID)
	state, err := c.HostState(t.Context())
	succeed(t, err, c.Close(t.Context(), true))
	_, err = h.Stop(t.Context(), spec.ID, 0)
	restored := plugins.DomainSpec{ID: uuid.NewString(), Name: "default.restored", ClusterID: spec.ClusterID, CPUs: 1,
		MemoryBytes: api.MemoryMin, Firmware: "bios"}
	succeed(t, err, h.ReceiveHostState(t.Context(), restored, bytes.NewReader(state)))
	if !maps.EqualFunc(filesOf(restored.ID), want, bytes.Equal) {
		t.Error("the restored files differ")
	}
	spec.ID, spec.Name, spec.Gen = restored.ID, restored.Name, 2
	succeed(t, h.Start(t.Context(), spec))
}

// TestMarksDoNotBreakOtherOperations uses a guest without an operating system.
func TestMarksDoNotBreakOtherOperations(t *testing.T) {
	t.Parallel()
	m, ctx := newMachine(t).guarded(t), t.Context()
	h, spec := m.opened(t), m.still(t, "marked")
	store, pool := m.filePool(t)
	blank := plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 8 * api.MiB}
	v, since := mustCreate(t, store, pool, blank), ""
	backUp := func(after string, v plugins.Stored, tracked bool) {
		t.Helper()
		spec.Disks = []plugins.DiskSpec{{Name: "root", Source: v.Source}}
		c, mark := captureAll(t, h, spec, since)
		view, err := c.Disk(ctx, 0)
		if succeed(t, err); (view.Untracked() == "") != tracked {
			t.Errorf("after %s the disk is untracked for the reason %q", after, view.Untracked())
		}
		succeed(t, c.Close(ctx, true))
		since = mark
	}
	stop := func() error { _, err := h.Stop(ctx, spec.ID, 0); spec.Gen++; return err }
	send := func(inUse bool) plugins.Stored {
		to, wire := mustCreate(t, store, pool, blank), new(bytes.Buffer)
		succeed(t, store.SendVolume(ctx, pool, plugins.Transfer{ID: v.ID, InUse: inUse, Tell: func(plugins.Progress) {}}, wire),
			store.ReceiveVolume(ctx, pool, to.ID, wire), exec.Command("qemu-img", "check", "-q", to.Source.Path).Run())
		return to
	}
	backUp("its creation", v, false)
	v = send(false)
	backUp("an offline transfer", v, true)
	_, err := store.CloneVolume(ctx, pool, v.ID, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2})
	succeed(t, err)
	backUp("a linked clone", v, false)
	succeed(t, h.Start(ctx, spec))
	arrived, moved := send(true), mustCreate(t, store, pool, blank)
	moveDisk(t, h, spec.ID, v.Source, moved.Source)
	backUp("a move", moved, false)
	snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks, Memory: true}
	c, _ := captureAll(t, h, spec, since)
	taken, err := h.Snapshot(ctx, snapshot)
	snapshot.Machine = taken.Machine
	_, sampled := h.Sample(ctx)
	succeed(t, err, sampled, c.Close(ctx, false), stop(), h.RevertSnapshot(ctx, snapshot))
	backUp("a rollback", moved, false)
	succeed(t, h.StartSnapshot(ctx, spec, snapshot), stop())
	backUp("a live transfer", arrived, false)
	spec.Guarded = true
	succeed(t, h.Start(ctx, spec))
	backUp("a guarded start", arrived, true)
	if d := undrifted(t, h); d.State != api.InstancePaused {
		t.Errorf("a guarded guest is %s without its supervisor", d.State)
	}
	succeed(t, stop())
}
