//go:build lab

package libvirt_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func blockSource(d *lab.BlockDevice) plugins.Source {
	return plugins.Source{Kind: plugins.SourceBlock, Path: d.Path, Format: api.FormatRaw}
}

// fill makes a device as full as one that others have used before.
func fill(t testing.TB, d *lab.BlockDevice, size int64) {
	t.Helper()
	if err := os.WriteFile(d.Path, bytes.Repeat([]byte{0xaa}, int(size)), 0); err != nil {
		t.Fatal(err)
	}
}

// startOf reads the beginning of a device that no guest writes to.
func startOf(t testing.TB, d *lab.BlockDevice, length int) string {
	t.Helper()
	raw, err := exec.CommandContext(t.Context(), "dd", "if="+d.Path, "iflag=direct", "bs=4096", "count=1", "status=none").Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(raw[:length])
}

// blockGuest is a guest that has booted from a device, whose data is on another
// one, and whose third disk is a file.
type blockGuest struct {
	h                  *libvirt.Hypervisor
	spec               plugins.DomainSpec
	root, data         *lab.BlockDevice
	moved, extra       *lab.BlockDevice // that it has no disk on yet
	file, anotherBlank plugins.Source
}

// TestAGuestLivesOnBlockDevices boots from a block device, as a volume in a thin
// pool of LVM is one, gives back what it discards, is told when a device has
// become larger, takes up further ones, and has a disk moved from a file to a
// device and back while it runs.
func TestAGuestLivesOnBlockDevices(t *testing.T) {
	t.Parallel()
	g := &blockGuest{
		root: lab.BlockDeviceFor(t, 64*api.MiB), data: lab.BlockDeviceFor(t, 16*api.MiB),
		moved: lab.BlockDeviceFor(t, 16*api.MiB), extra: lab.BlockDeviceFor(t, 4*api.MiB),
	}
	fill(t, g.moved, 16*api.MiB)
	m := newMachine(t)
	g.h = m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = g.h.Close() }()
	out, err := exec.CommandContext(t.Context(), "qemu-img", "convert", "-n", "-f", "qcow2", "-O", "raw", m.guest.Disk, g.root.Path).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	files, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	pool := plugins.PoolSpec{Name: "local", Path: filepath.Join(filepath.Dir(m.config.StateDir), "pool")}
	g.file = mustCreate(t, files, pool, plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 16 * api.MiB}).Source
	g.anotherBlank = mustCreate(t, files, pool, plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 16 * api.MiB}).Source
	g.spec = m.spec(t)
	g.spec.Boot = nil
	g.spec.Disks = []plugins.DiskSpec{{Name: "root", Source: blockSource(g.root)}, {Name: "data", Source: blockSource(g.data)}, {Name: "moved", Source: g.file}}
	g.spec.CDROMs = []plugins.CDROMSpec{{Name: "cd", Bus: "scsi"}}
	if err := g.h.Start(t.Context(), g.spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, g.h, g.spec.ID, "GUEST-READY")
	undrifted(t, g.h)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"WhatTheGuestDiscardsIsGivenBack", g.discards},
		{"ADeviceIsLargerBeforeItsGuestIsTold", g.grows},
		{"ADiskMovesFromAFileToADeviceAndBack", g.moves},
		{"ADeviceIsPluggedInAndAway", g.plugs},
		{"ADiscIsADevice", g.reads},
		{"NoSnapshotIsTaken", g.keeps},
	} {
		if !t.Run(step.name, step.run) {
			return // each goes on from the one before
		}
	}
	if _, err := g.h.Stop(t.Context(), g.spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	if got := startOf(t, g.data, 7); got != "of-data" {
		t.Errorf("after its end the guest's device begins with %q", got)
	}
}

func (g *blockGuest) discards(t *testing.T) {
	tell(t, g.h, g.spec.ID, "dd if=/dev/urandom of=/dev/vdb bs=1M count=8 conv=fsync; echo wrote=$((7*11))", "wrote=77")
	if held := g.data.Holds(t); held < 8*api.MiB {
		t.Errorf("the device holds %d bytes of the 8 MiB that the guest wrote", held)
	}
	tell(t, g.h, g.spec.ID, "blkdiscard /dev/vdb && echo gave=$((7*11))", "gave=77")
	if held := g.data.Holds(t); held > api.MiB {
		t.Errorf("the device holds %d bytes after the guest discarded all of it", held)
	}
	tell(t, g.h, g.spec.ID, "echo of-data | dd of=/dev/vdb conv=sync,fsync bs=512; echo of-moved | dd of=/dev/vdc conv=sync,fsync bs=512; echo said=$((7*11))", "said=77")
}

func (g *blockGuest) grows(t *testing.T) {
	if err := g.h.GrowDisk(t.Context(), g.spec.ID, blockSource(g.data), 32*api.MiB); err == nil {
		t.Error("a device that has 16 MiB grows to 32")
	}
	g.data.Grow(t, 32*api.MiB)
	for range 2 {
		if err := g.h.GrowDisk(t.Context(), g.spec.ID, blockSource(g.data), 32*api.MiB); err != nil {
			t.Fatal(err)
		}
	}
	tell(t, g.h, g.spec.ID, "echo sectors=$(cat /sys/block/vdb/size)", fmt.Sprintf("sectors=%d", 32*api.MiB/512))
	tell(t, g.h, g.spec.ID, "echo at-the-end | dd of=/dev/vdb seek=65535 conv=sync,fsync bs=512 && echo ended=$((7*11))", "ended=77")
}

func (g *blockGuest) moves(t *testing.T) {
	id, to := g.spec.ID, blockSource(g.moved)
	moveDisk(t, g.h, id, g.file, to)
	undrifted(t, g.h)
	tell(t, g.h, id, "echo on-device | dd of=/dev/vdc seek=1 conv=sync,fsync bs=512; echo 3 >/proc/sys/vm/drop_caches; "+
		"echo $(head -c 8 /dev/vdc)=$(tail -c 4096 /dev/vdc | tr -d '\\0' | wc -c)", "of-moved=0")
	if got := startOf(t, g.moved, 8); got != "of-moved" {
		t.Errorf("the device begins with %q", got)
	}
	moveDisk(t, g.h, id, to, g.anotherBlank)
	undrifted(t, g.h)
	tell(t, g.h, id, "echo in-a-file | dd of=/dev/vdc seek=2 conv=sync,fsync bs=512; echo 3 >/proc/sys/vm/drop_caches; "+
		"echo $(for at in 0 1 2; do dd if=/dev/vdc bs=512 skip=$at count=1 2>/dev/null | head -n 1; done | tr '\\n' =)$((7*11))",
		"of-moved=on-device=in-a-file=77")
	g.spec.Disks[2].Source = g.anotherBlank
}

func (g *blockGuest) plugs(t *testing.T) {
	g.spec.SpecRevision++
	plugged(t, g.h, g.spec, blockSource(g.extra))
	g.spec.SpecRevision++
}

func (g *blockGuest) reads(t *testing.T) {
	if err := os.WriteFile(g.extra.Path, []byte("of-disc"), 0); err != nil {
		t.Fatal(err)
	}
	for _, disc := range []struct {
		source plugins.Source
		reads  string
	}{{blockSource(g.extra), "of-disc"}, {plugins.Source{}, ""}} {
		g.spec.CDROMs = []plugins.CDROMSpec{{Name: "cd", Bus: "scsi", Source: disc.source}}
		given(t, g.h, &g.spec)
		undrifted(t, g.h)
		ask(t, g.h, g.spec.ID, "echo disc-$(head -c 7 /dev/sr0 2>/dev/null)-", regexp.MustCompile(`disc-`+disc.reads+`-\r`))
	}
}

func (g *blockGuest) keeps(t *testing.T) {
	for _, memory := range []bool{false, true} {
		_, err := g.h.Snapshot(t.Context(), plugins.SnapshotSpec{ID: g.spec.ID, DomainID: g.spec.ID, Disks: g.spec.Disks, Memory: memory})
		if api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), "root has source kind block") {
			t.Errorf("memory %t: %v, want CodeInvalid that names the first disk: nothing keeps snapshots of devices here", memory, err)
		}
	}
	undrifted(t, g.h)
}

// counting is typed into a guest: it writes ever higher numbers to its disk, one
// after the other reached it, and tells how far it is in a file of its own.
const counting = "{ n=10000; while true; do n=$((n+1)); echo $n | dd of=/dev/vda bs=512 conv=sync,notrunc,fsync && echo $n >/tmp/n; done; } >/dev/null 2>&1 &"

// TestABlockDeviceIsCopiedToAnotherMachine migrates a guest while it counts on
// its disk: a device here, and another one there, which is full of something
// else.
func TestABlockDeviceIsCopiedToAnotherMachine(t *testing.T) {
	t.Parallel()
	here, there := lab.BlockDeviceFor(t, 16*api.MiB), lab.BlockDeviceFor(t, 16*api.MiB)
	fill(t, there, 16*api.MiB)
	m := twoMachines(t)
	var hs [2]*libvirt.Hypervisor
	for i := range m {
		hs[i] = m[i].open(t).(*libvirt.Hypervisor)
		defer func() { _ = hs[i].Close() }()
	}
	spec := m[0].spec(t)
	spec.Disks = []plugins.DiskSpec{{Name: "data", Source: blockSource(here)}}
	if err := hs[0].Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, hs[0], spec.ID, "GUEST-READY")
	typed(t, hs[0], spec.ID, counting)
	count := func(h plugins.Hypervisor) int {
		t.Helper()
		n, err := strconv.Atoi(typed(t, h, spec.ID, "until [ -s /tmp/n ]; do sleep 0.1; done; cat /tmp/n"))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := count(hs[0])
	a := announced(t, hs[0], spec, here.Path, blockSource(there))
	a.Copy = []string{here.Path}
	d := plugins.Departure{ID: spec.ID, Gen: spec.Gen, Copy: a.Copy, DowntimeLimit: 300 * time.Millisecond}
	left := ""
	commit := func() error {
		left = startOf(t, here, 5)
		return nil
	}
	if sent, received := move(t, hs[0], hs[1], d, a, commit); sent != nil || received != nil {
		t.Fatalf("sent %v, received %v", sent, received)
	}
	if got := startOf(t, there, 5); got != left || got == strings.Repeat("\xaa", 5) {
		t.Errorf("before the guest goes on its new disk has %q, the old one %q", got, left)
	}
	if err := hs[1].Continue(t.Context(), spec.ID, spec.Gen+1); err != nil {
		t.Fatal(err)
	}
	undrifted(t, hs[1])
	if after := count(hs[1]); after < before {
		t.Errorf("the guest has come to %d, and to %d before it moved", after, before)
	}
	there.Grow(t, 24*api.MiB)
	if err := hs[1].GrowDisk(t.Context(), spec.ID, blockSource(there), 24*api.MiB); err != nil {
		t.Fatal(err)
	}
	tell(t, hs[1], spec.ID, "echo sectors=$(cat /sys/block/vda/size) rest=$(dd if=/dev/vda bs=1M skip=1 count=15 2>/dev/null | tr -d '\\0' | wc -c)", fmt.Sprintf("sectors=%d rest=0", 24*api.MiB/512))
	if _, err := hs[1].Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	if got := startOf(t, here, 5); got != left {
		t.Errorf("the disk that was left has %q, and had %q", got, left)
	}
	if last, err := strconv.Atoi(startOf(t, there, 5)); err != nil || last <= before {
		t.Errorf("the new disk ends with %d after %d: %v", last, before, err)
	}
}
