//go:build lab

package libvirt_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func (m *machine) liveXML(t testing.TB, id string) string {
	t.Helper()
	c := m.client(t)
	text, err := c.DomainGetXMLDesc(m.domain(t, c, id), 0)
	succeed(t, err)
	return text
}

func (m *machine) hasQEMU9(t testing.TB) bool {
	t.Helper()
	version, err := m.client(t).ConnectGetVersion()
	succeed(t, err)
	return version >= 9_000_000
}

// withIOThreads returns one text for a QEMU that gets I/O threads, and the other for an older one or for emulation.
func (m *machine) withIOThreads(t testing.TB, with, without string) string {
	t.Helper()
	capabilities, err := m.client(t).ConnectGetCapabilities()
	succeed(t, err)
	if !m.hasQEMU9(t) || !strings.Contains(capabilities, "<domain type='kvm'") {
		return without
	}
	return with
}

// showLogOnFailure prints the last output of a guest's QEMU, e.g. a failed assertion.
func (m *machine) showLogOnFailure(t testing.TB, name string) {
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("find", m.node.Dir, "-name", name+".log", "-exec", "tail", "-n5", "{}", "+").Output()
			t.Logf("%s", out)
		}
	})
}

// QEMU's locking around I/O threads fails only while requests are in flight.
func TestBusyDisksSurviveBackupsSnapshotsAndMoves(t *testing.T) {
	t.Parallel()
	machines := twoMachines(t)
	m := machines[0]
	h := m.opened(t)
	spec := m.spec(t)
	machines[1].showLogOnFailure(t, spec.Name)
	m.showLogOnFailure(t, spec.Name)
	store, pool := m.filePool(t)
	blank := plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 16 * api.MiB}
	for _, bus := range []string{"virtio", "scsi"} {
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: bus, Bus: bus, Source: mustCreate(t, store, pool, blank).Source})
	}
	spec.CPUsMax = 2
	succeed(t, h.Start(t.Context(), spec))
	booted(t, h, spec.ID, 1)
	typed(t, h, spec.ID, "for d in vda sda; do (while yes | dd of=/dev/$d bs=4k count=64 conv=fsync && "+
		"dd if=/dev/zero of=/dev/$d bs=1M seek=1 count=15 oflag=direct; do :; done; touch /failed) >/dev/null 2>&1 & done; echo 0")
	for range 3 {
		since := ""
		for range 15 {
			c, mark := captureAll(t, h, spec, since)
			for i := range spec.Disks {
				view, err := c.Disk(t.Context(), i)
				succeed(t, err)
				_, err = view.ReadAt(make([]byte, 4*api.MiB), 0)
				succeed(t, err)
			}
			succeed(t, c.Close(t.Context(), true))
			since = mark
		}
		for _, memory := range []bool{false, true} {
			snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks, Memory: memory}
			_, err := h.Snapshot(t.Context(), snapshot)
			succeed(t, err)
			succeed(t, h.DeleteSnapshot(t.Context(), snapshot))
		}
		for i, disk := range spec.Disks {
			spec.Disks[i].Source = mustCreate(t, store, pool, blank).Source
			moveDisk(t, h, spec.ID, disk.Source, spec.Disks[i].Source)
			succeed(t, h.GrowDisk(t.Context(), spec.ID, spec.Disks[i].Source, blank.SizeBytes+api.MiB))
		}
		blank.SizeBytes += api.MiB
	}
	to := machines[1].opened(t)
	out := plugins.Departure{ID: spec.ID, Gen: spec.Gen, DowntimeLimit: 5 * time.Second}
	in := announced(t, h, spec, spec.Disks[0].Source.Path, spec.Disks[0].Source)
	for _, disk := range spec.Disks {
		out.Copy = append(out.Copy, disk.Source.Path)
		in.Files[disk.Source.Path] = mustCreate(t, store, pool, blank).Source
	}
	sent, received := move(t, h, to, out, in, func() error { return nil })
	succeed(t, sent, received)
	succeed(t, to.Continue(t.Context(), spec.ID, in.Gen))
	if got := typed(t, to, spec.ID, "test -e /failed; echo $?"); got != "1" {
		t.Error("a write of the guest failed")
	}
}

func TestHotPluggedDisksFollowTheTuningOfTheStart(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.opened(t)
	store, pool := m.filePool(t)
	large := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 512 * api.GiB})
	spec := m.still(t, "plugged")
	driver := m.withIOThreads(t, "io='native' discard='unmap' detect_zeroes='unmap' iothread='1'",
		"io='io_uring' discard='unmap' detect_zeroes='unmap'>")
	for tuned, want := range map[bool][]string{
		false: {"!iothread", "! io=", "!metadata_cache"},
		true:  {driver, ">67371008</max_size>"},
	} {
		spec.Tuned = tuned
		spec.Disks = nil
		spec.CDROMs = []plugins.CDROMSpec{{Name: "iso", Bus: "scsi"}}
		succeed(t, h.Start(t.Context(), spec))
		spec.Tuned = true
		spec.Disks = []plugins.DiskSpec{{Name: "large", Source: large.Source}}
		for _, iso := range []plugins.Source{{Path: m.guest.Kernel, Format: api.FormatRaw}, {}} {
			spec.CDROMs[0].Source = iso
			// The firmware resets the bus while it boots, which closes an open tray. The agent retries such a change too.
			for range 3 {
				succeed(t, h.Update(t.Context(), spec))
				if len(undrifted(t, h).Pending) == 0 {
					break
				}
			}
			if d := undrifted(t, h); len(d.Pending) > 0 {
				t.Errorf("got pending %q", d.Pending)
			}
		}
		wantParts(t, m.liveXML(t, spec.ID), want...)
		_, err := h.Stop(t.Context(), spec.ID, 0)
		succeed(t, err)
	}
}

func TestAnOldQEMUWithIOThreadsIsNotBackedUp(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.opened(t)
	spec := m.still(t, "threaded", "root")
	succeed(t, h.Start(t.Context(), spec))
	c := m.client(t)
	succeed(t, c.DomainAddIothread(m.domain(t, c, spec.ID), 9, 0))
	capture, err := h.CaptureDisks(t.Context(), plugins.CaptureSpec{DomainID: spec.ID, Disks: spec.Disks, Series: spec.ID, Mark: spec.ID})
	if m.hasQEMU9(t) {
		succeed(t, err)
		succeed(t, capture.Close(t.Context(), false))
	} else if api.CodeOf(err) != api.CodeConflict {
		t.Errorf("got %v, want CodeConflict", err)
	}
}

// emulatorWithoutAIO fails as a QEMU does that may create neither a ring nor an AIO context.
const emulatorWithoutAIO = `#!/bin/sh
case "$*" in *io_uring*) echo "Unable to use io_uring: failed to init linux io_uring ring" >&2; exit 1;; esac
case "$*" in *'"native"'*) echo "Unable to use native AIO: failed to create linux AIO context" >&2; exit 1;; esac
exec /usr/bin/qemu-system-x86_64 "$@"
`

func TestAGuestGetsTheIOModeAndCPUsOfEachHost(t *testing.T) {
	t.Parallel()
	machines := twoMachines(t)
	from := machines[0].opened(t)
	to := machines[1].opened(t)
	emulator := filepath.Join(machines[1].config.StateDir, "qemu")
	succeed(t, os.WriteFile(emulator, []byte(emulatorWithoutAIO), 0o755))
	to.UseEmulator(t, emulator)
	best := machines[0].withIOThreads(t, "io='native'", "io='io_uring'")
	makeBridge(t, machines[0], "dvbr0")
	makeBridge(t, machines[1], "dvbr0")
	spec := machines[0].still(t, "mover", "root")
	spec.CPUsMax = 2
	spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:aa:bb:cc"}}
	spec.Dedicated = plugins.Dedicated{CPUs: []int{1, 1}, SharedCPUs: []int{0}}
	succeed(t, from.Start(t.Context(), spec))
	spec.CPUs = 2
	spec.NICs[0].LinkDown = true
	succeed(t, from.Update(t.Context(), spec))
	if d := undrifted(t, from); len(d.Pending) > 0 {
		t.Errorf("got pending %q", d.Pending)
	}
	succeed(t, from.Confine(t.Context(), spec.ID, nil))
	wantParts(t, machines[0].liveXML(t, spec.ID), best, "vcpu='1' cpuset='1'", "emulatorpin cpuset='0-")
	file, err := os.Stat(spec.Disks[0].Source.Path)
	succeed(t, err)
	if best == "io='io_uring'" && file.Size()%512 != 0 {
		t.Errorf("the file has %d bytes, so a read of its end can hang QEMU", file.Size())
	}

	a := announced(t, from, spec, spec.Disks[0].Source.Path, spec.Disks[0].Source)
	sent, received := move(t, from, to, plugins.Departure{ID: spec.ID, Gen: spec.Gen}, a, func() error { return nil })
	succeed(t, sent, received)
	wantParts(t, machines[1].liveXML(t, spec.ID), "io='threads'", "rx_queue_size='1024'", "!cpuset", "!numatune")
	succeed(t, to.Confine(t.Context(), spec.ID, []int{0}))
	wantParts(t, machines[1].liveXML(t, spec.ID), "vcpu='1' cpuset='0'", "emulatorpin cpuset='0'",
		machines[1].withIOThreads(t, "iothread='1' cpuset='0'", "!iothread"))
	undrifted(t, to)

	_, err = to.Stop(t.Context(), spec.ID, 0)
	succeed(t, err)
	succeed(t, to.Start(t.Context(), spec))
	wantParts(t, machines[1].liveXML(t, spec.ID), "io='threads'")
}

func TestHugePagesBackBootAndHotPluggedMemory(t *testing.T) {
	const pages = "/sys/kernel/mm/hugepages/hugepages-2048kB/"
	count := func(name string) (n int) {
		raw, err := os.ReadFile(pages + name)
		succeed(t, err)
		_, err = fmt.Sscan(string(raw), &n)
		succeed(t, err)
		return n
	}
	before := count("nr_hugepages")
	if err := os.WriteFile(pages+"nr_hugepages", fmt.Append(nil, before+160), 0); err != nil {
		t.Skipf("requires the right to reserve huge pages: %v", err)
	}
	t.Cleanup(func() { succeed(t, os.WriteFile(pages+"nr_hugepages", fmt.Append(nil, before), 0)) })
	free := count("free_hugepages")
	machines := twoMachines(t)
	from := machines[0].opened(t)
	spec := machines[0].still(t, "huge", "root")
	spec.MemoryHotplug = true
	spec.MemoryMaxBytes = 160 * api.MiB
	spec.Dedicated = plugins.Dedicated{HugePageBytes: 2 * api.MiB, CPUs: []int{1}}
	succeed(t, from.Start(t.Context(), spec))
	spec.MemoryBytes = spec.MemoryMaxBytes
	succeed(t, from.Update(t.Context(), spec))
	if used := free - count("free_hugepages"); used != 80 {
		t.Errorf("the guest uses %d huge pages, want 80", used)
	}
	a := announced(t, from, spec, spec.Disks[0].Source.Path, spec.Disks[0].Source)
	a.Dedicated = plugins.Dedicated{HugePageBytes: 2 * api.MiB, CPUs: []int{0}}
	sent, received := move(t, from, machines[1].opened(t), plugins.Departure{ID: spec.ID, Gen: spec.Gen}, a, func() error { return nil })
	succeed(t, sent, received)
	wantParts(t, machines[1].liveXML(t, spec.ID), "<page size='2048'", "vcpu='0' cpuset='0'")
}

// An immutable file stands in for a quota: both refuse writes for a while, with an error other than ENOSPC.
func TestAGuestWaitsForStorageThatRefusesWrites(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.opened(t)
	spec := m.spec(t)
	m.blankDisks(t, &spec, "root")
	succeed(t, h.Start(t.Context(), spec))
	booted(t, h, spec.ID, 1)
	chattr := func(change string) error { return exec.Command("chattr", change, spec.Disks[0].Source.Path).Run() }
	if err := chattr("+i"); err != nil {
		t.Skipf("requires immutable files: %v", err)
	}
	t.Cleanup(func() { succeed(t, chattr("-i")) })
	typed(t, h, spec.ID, "{ sleep 2; echo kept | dd of=/dev/vda conv=sync,fsync; echo wrote=$?; } >/dev/console & echo 0")
	for deadline := time.Now().Add(time.Minute); undrifted(t, h).Reason != "i/o error"; <-time.After(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the guest did not pause")
		}
	}
	succeed(t, chattr("-i"))
	succeed(t, h.Unpause(t.Context(), spec.ID))
	readUntil(t, h, spec.ID, "wrote=0")
	if got := typed(t, h, spec.ID, "dd if=/dev/vda count=1 iflag=direct 2>/dev/null | head -n1"); !strings.Contains(got, "kept") {
		t.Errorf("the disk has %q", got)
	}
}

func TestATunedGuestRunsWhileItsDisksAreRestored(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.opened(t)
	original := m.still(t, "original", "root")
	succeed(t, exec.Command("qemu-io", "-c", "write -P 65 0 4M", original.Disks[0].Source.Path).Run())
	c, _ := captureAll(t, h, original, "")
	defer func() { succeed(t, c.Close(t.Context(), false)) }()
	view, err := c.Disk(t.Context(), 0)
	succeed(t, err)
	spec := m.spec(t)
	m.showLogOnFailure(t, spec.Name)
	m.blankDisks(t, &spec, "root", "data")
	spec.Disks[1].Bus = "scsi"
	for _, disk := range spec.Disks {
		succeed(t, h.MarkUnfilled(disk.Source))
		state := make(chan error, 2)
		go func() { state <- h.ServeBacking(t.Context(), spec.ID, disk.Source, view, func() { state <- nil }) }()
		succeed(t, <-state)
		t.Cleanup(func() { t.Logf("the backing server ended: %v", <-state) })
	}
	succeed(t, h.Start(t.Context(), spec))
	booted(t, h, spec.ID, 1)
	for i, device := range []string{"/dev/vda", "/dev/sda"} {
		typed(t, h, spec.ID, "echo -n B | dd conv=notrunc,fsync of="+device)
		succeed(t, h.FillDisk(t.Context(), spec.ID, spec.Disks[i].Source, func(int) {}))
		if got := typed(t, h, spec.ID, "head -c 4194304 "+device+" | tr -s A | head -c 9"); got != "BA" {
			t.Errorf("%s has %q", device, got)
		}
	}
}
