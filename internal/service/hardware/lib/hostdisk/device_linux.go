package hostdisk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/filelock"
)

const (
	mib       = 1 << 20
	edgeBytes = 8 * mib
	inUse     = "in use by the kernel or a program"
)

// edges returns the offsets of the first and the last bytes of a range, and how many they are.
func edges(start, size int64) ([]int64, int64) {
	length := min(size, edgeBytes)
	return []int64{start, start + size - length}, length
}

func edgesAreZero(f *os.File, size int64) (bool, error) {
	offsets, length := edges(0, size)
	buffer := make([]byte, min(length, mib))
	for _, offset := range offsets {
		for done := int64(0); done < length; done += mib {
			chunk := buffer[:min(mib, length-done)]
			if _, err := f.ReadAt(chunk, offset+done); err != nil {
				return false, err
			}
			if bytes.Count(chunk, []byte{0}) != len(chunk) {
				return false, nil
			}
		}
	}
	return true, nil
}

func zeroEdges(f *os.File, start, size int64) error {
	offsets, length := edges(start, size)
	zeros := make([]byte, length)
	for _, offset := range offsets {
		if _, err := f.WriteAt(zeros, offset); err != nil {
			return err
		}
	}
	return f.Sync()
}

// openExclusive fails with EBUSY while a device or one of its partitions is mounted or held, in any mount namespace.
func openExclusive(path string, mode int) (*os.File, error) {
	f, err := os.OpenFile(path, mode|unix.O_EXCL, 0)
	if err != nil {
		return nil, err
	}
	// QEMU does not open a device exclusively, but locks some of its bytes.
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock)
	if err == nil && lock.Type != unix.F_UNLCK {
		err = unix.EBUSY
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return f, nil
}

// busy returns a reason if something uses the top of a device's stack. It finds users that lsblk does not show, e.g. ZFS.
func (d device) busy() string {
	for _, s := range d.stack() {
		if len(s.Children) > 0 {
			continue
		}
		f, err := openExclusive(s.Path, os.O_RDONLY)
		if errors.Is(err, unix.EBUSY) {
			return inUse
		}
		if err == nil {
			_ = f.Close()
		}
	}
	return ""
}

func (h Host) find(ctx context.Context, serial string) (Disk, error) {
	if err := h.settle(ctx); err != nil {
		return Disk{}, err
	}
	disks, err := h.scan(ctx)
	if err != nil {
		return Disk{}, err
	}
	return Find(disks, serial)
}

func (d Disk) refuse(action, reason string) *api.Error {
	return api.Errorf(api.CodeConflict, "cannot %s disk %s (%s): %s", action, d.Serial, d.Device, reason)
}

// modify opens a disk exclusively, and calls write with its current state. The kernel then reads the partition table again.
func (h Host) modify(ctx context.Context, d Disk, write func(*os.File, Disk) error) error {
	f, err := openExclusive(d.Device, os.O_RDWR)
	if errors.Is(err, unix.EBUSY) {
		return d.refuse("open", inUse)
	}
	if err != nil {
		return err
	}
	err = errors.Join(h.modifyOpen(ctx, f, d, write), filelock.Release(f))
	if err != nil {
		return err
	}
	return h.settle(ctx)
}

func (h Host) modifyOpen(ctx context.Context, f *os.File, opened Disk, write func(*os.File, Disk) error) error {
	// The name of an open device cannot pass to another disk, so this second lookup is final.
	d, err := h.find(ctx, opened.Serial)
	if err != nil {
		return err
	}
	if d.Device != opened.Device {
		return opened.refuse("open", "it has just become "+d.Device)
	}
	if d.Locked {
		return d.refuse("open", d.Reason)
	}
	// udev does not open a disk or its partitions while this lock is held.
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return d.refuse("open", inUse)
	}
	if len(d.tree.partitions()) > 0 && errors.Is(rereadTable(f), unix.EBUSY) {
		return d.refuse("open", "a partition is "+inUse)
	}
	if err := write(f, d); err != nil {
		return err
	}
	return rereadTable(f)
}

// rereadTable fails with EBUSY while a partition is open.
func rereadTable(f *os.File) error {
	err := unix.IoctlSetInt(int(f.Fd()), unix.BLKRRPART, 0)
	if err != nil && !errors.Is(err, unix.ENOTTY) { // ENOTTY: an image file
		return fmt.Errorf("read the partition table of %s: %w", f.Name(), err)
	}
	return nil
}
