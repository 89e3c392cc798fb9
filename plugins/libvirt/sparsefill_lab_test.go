//go:build lab

package libvirt_test

import (
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// rationedBackup fails once it has been read for more than leftBytes.
type rationedBackup struct {
	plugins.DiskView
	leftBytes atomic.Int64
}

func (b *rationedBackup) ReadAt(p []byte, offset int64) (int, error) {
	if b.leftBytes.Add(-int64(len(p))) < 0 {
		return 0, io.ErrClosedPipe
	}
	return b.DiskView.ReadAt(p, offset)
}

func TestALiveRestoreCopiesOnlyTheData(t *testing.T) {
	t.Parallel()
	qemu := func(program string, args ...string) {
		t.Helper()
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s %v: %v: %s", program, args, err, out)
		}
	}
	m := newMachine(t)
	h := m.opened(t)
	original := m.still(t, "original", "root", "wanted")
	spec := m.spec(t)
	m.showLogOnFailure(t, spec.Name)
	m.blankDisks(t, &spec, "root", "offline")
	for _, disk := range append(original.Disks, spec.Disks...) {
		qemu("qemu-img", "create", "-f", "qcow2", disk.Source.Path, "2T")
	}
	for _, disk := range original.Disks {
		qemu("qemu-io", "-c", "write -P 65 0 4M", "-c", "write -P 67 4094M 4M", "-c", "write -P 68 2097148M 4M", disk.Source.Path)
	}
	wanted := original.Disks[1].Source.Path
	qemu("qemu-io", "-c", "write -P 66 0 1", wanted)
	c, _ := captureAll(t, h, original, "")
	defer func() { succeed(t, c.Close(t.Context(), false)) }()
	view, err := c.Disk(t.Context(), 0)
	succeed(t, err)
	backup := &rationedBackup{DiskView: view}
	backup.leftBytes.Store(api.GiB)
	disks := spec.Disks
	for _, disk := range disks {
		succeed(t, h.MarkUnfilled(disk.Source))
		state := make(chan error, 2)
		go func() { state <- h.ServeBacking(t.Context(), spec.ID, disk.Source, backup, func() { state <- nil }) }()
		succeed(t, <-state)
		t.Cleanup(func() { t.Logf("the backing server ended: %v", <-state) })
	}
	qemu("qemu-io", "-c", "write -P 65 0 64k", "-c", "write -P 66 0 1", disks[1].Source.Path)
	spec.Disks = disks[:1]
	succeed(t, h.Start(t.Context(), spec))
	booted(t, h, spec.ID, 1)
	typed(t, h, spec.ID, "echo -n B | dd conv=notrunc,fsync of=/dev/vda")
	for _, disk := range disks {
		backup.leftBytes.Store(6 * api.MiB)
		if err := h.FillDisk(t.Context(), spec.ID, disk.Source, func(int) {}); err == nil {
			t.Fatalf("disk %s was filled from half of its backup", disk.Name)
		}
		backup.leftBytes.Store(10 * api.MiB)
		succeed(t, h.FillDisk(t.Context(), spec.ID, disk.Source, func(int) {}))
		qemu("qemu-img", "compare", "--force-share", wanted, disk.Source.Path)
		info, err := os.Stat(disk.Source.Path)
		succeed(t, err)
		if info.Size() > 16*api.MiB {
			t.Errorf("disk %s takes %d bytes", disk.Name, info.Size())
		}
	}
	if got := typed(t, h, spec.ID, "head -c 4194304 /dev/vda | tr -s A | head -c 9"); got != "BA" {
		t.Errorf("the guest reads %q", got)
	}
}
