// Package diskio chooses how QEMU accesses a disk on this host. docs/guide/performance.md gives the reasons.
package diskio

import (
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/plugins"
)

// The I/O modes, as QEMU and libvirt name them.
const (
	Threads = "threads"
	Native  = "native"
	IOUring = "io_uring"
)

// Types of file systems, from statfs(2).
const (
	Ext4   = 0xef53
	XFS    = 0x58465342
	Btrfs  = 0x9123683e
	NFS    = 0x6969
	CIFS   = 0xff534d42
	SMB2   = 0xfe534d42
	cephFS = 0x00c36400
	gfs2   = 0x01161970
	ocfs2  = 0x7461636f
)

// aioEventsSpare must be left below fs.aio-max-nr. Each event loop of QEMU takes 1024, and LVM's tools need some too.
const aioEventsSpare = 8 * 1024

// Host lists the modes that a host offers besides Threads.
type Host struct{ Native, IOUring bool }

// ReadHost reads the kernel's settings below root. Only QEMU can reveal other obstacles; see Exclude.
func ReadHost(root fs.FS) Host {
	setting := func(name string) int {
		raw, _ := fs.ReadFile(root, "proc/sys/"+name) // a setting that this kernel lacks counts as zero
		n, _ := strconv.Atoi(strings.TrimSpace(string(raw)))
		return n
	}
	return Host{
		Native:  setting("fs/aio-max-nr")-setting("fs/aio-nr") >= aioEventsSpare,
		IOUring: setting("kernel/io_uring_disabled") == 0,
	}
}

// Exclude drops the mode that an error of QEMU (block/file-posix.c) or libvirt (qemu_validate.c) names, and reports
// whether it dropped one. Neither program has an error code for this.
func (h *Host) Exclude(err error) bool {
	text := err.Error()
	switch {
	case h.IOUring && (strings.Contains(text, "io_uring") || strings.Contains(text, "io uring")):
		h.IOUring = false
	case h.Native && (strings.Contains(text, "native AIO") || strings.Contains(text, "aio=native")):
		h.Native = false
	default:
		return false
	}
	return true
}

// Disk is a disk as a guest uses it.
type Disk struct {
	Source     plugins.Source
	FileSystem uint32 // of a file
	Direct     bool   // it bypasses the host's page cache
	IOThread   bool   // an I/O thread submits its requests
}

// Mode returns the fastest mode that is safe for the disk.
func (h Host) Mode(d Disk) string {
	// Native AIO needs O_DIRECT. With io_uring, QEMU forgets a failed flush of the page cache, and a retry hides the loss.
	if !d.Direct || !d.Source.Local() {
		return Threads
	}
	// Native AIO takes the least CPU, but io_submit can block, which would stall the whole guest outside an I/O thread.
	if h.Native && d.IOThread && (!d.Source.File() || asynchronous(d.FileSystem)) {
		return Native
	}
	// Writes in a ring can outlive a killed process, which must not happen where another host takes over the disk.
	if h.IOUring && d.Source.SharedDir == "" && !d.Source.SAN() && !BreaksIOUring(d.FileSystem) {
		return IOUring
	}
	return Threads
}

// BreaksIOUring reports whether io_uring is known to fail on a type of file system.
func BreaksIOUring(fileSystem uint32) bool { return fileSystem == CIFS || fileSystem == SMB2 }

// BreaksDirectWrites reports whether a guest can damage its file by bypassing the page cache. Before Linux 6.15, Btrfs stores a
// wrong checksum if a buffer changes while it is written, and the block is then unreadable.
func BreaksDirectWrites(root fs.FS, fileSystem uint32) bool {
	if fileSystem != Btrfs {
		return false
	}
	release, err := fs.ReadFile(root, "proc/sys/kernel/osrelease")
	if err != nil {
		return true
	}
	var major, minor int
	_, err = fmt.Sscanf(string(release), "%d.%d", &major, &minor)
	return err != nil || major < 6 || major == 6 && minor < 15
}

// asynchronous reports whether a file system is known to overlap native AIO requests. Others may run them one at a time.
func asynchronous(fileSystem uint32) bool {
	switch fileSystem {
	case Ext4, XFS, NFS, CIFS, SMB2, cephFS, gfs2, ocfs2:
		return true
	}
	return false
}
