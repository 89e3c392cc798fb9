// Package lostlock finds out whether an NFS server has dropped the file locks of a process.
//
// Linux never takes such a lock again. It fails all I/O on the open file that held it with EIO, and shows that nowhere else: a
// quota or a failing disk look the same to libvirt. So the check reads through the process's own descriptor.
package lostlock

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

// Check reports whether a process has lost its lock on a file that it has open for writing on NFS. It needs the permission to
// trace the process. It blocks while a server does not answer, and keeps the file open meanwhile, even if the process ends.
func Check(pid int) (bool, error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return false, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer func() { _ = unix.Close(process) }()
	numbers, err := Descriptors(os.DirFS(fmt.Sprint("/proc/", pid)))
	if err != nil {
		return false, fmt.Errorf("list the files of process %d: %w", pid, err)
	}
	for _, number := range numbers {
		lost, err := checkFile(process, number)
		if err != nil {
			return false, fmt.Errorf("read through descriptor %d of process %d: %w", number, pid, err)
		}
		if lost {
			return true, nil
		}
	}
	return false, nil
}

// Descriptors lists the locked, writable files on NFS in a process's directory of /proc. It asks no server.
func Descriptors(process fs.FS) (numbers []int, err error) {
	text, err := fs.ReadFile(process, "mountinfo")
	if err != nil {
		return nil, err
	}
	onNFS := map[string]bool{}
	for _, mount := range mounttable.Parse(string(text)) {
		onNFS[mount.ID] = mount.Type == "nfs4" // version 3 does not tie I/O to locks
	}
	entries, err := fs.ReadDir(process, "fdinfo")
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		info, _ := fs.ReadFile(process, "fdinfo/"+entry.Name()) // it may have been closed
		var position, flags int
		var mount string
		_, err := fmt.Sscanf(string(info), "pos: %d\nflags: %o\nmnt_id: %s", &position, &flags, &mount)
		if err != nil || !onNFS[mount] || flags&unix.O_ACCMODE != unix.O_RDWR || !bytes.Contains(info, []byte("\nlock:")) {
			continue
		}
		number, err := strconv.Atoi(entry.Name())
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, number)
	}
	return numbers, nil
}

// checkFile reports whether a descriptor of the process fails both before and after a new one has read the same block.
func checkFile(process, number int) (bool, error) {
	theirs, err := unix.PidfdGetfd(process, number, 0)
	if err != nil {
		return false, err
	}
	defer func() { _ = unix.Close(theirs) }()
	if err := readFromServer(theirs); !errors.Is(err, unix.EIO) {
		return false, err
	}
	ours, err := unix.Open(fmt.Sprint("/proc/self/fd/", theirs), unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, err
	}
	defer func() { _ = unix.Close(ours) }()
	if err := readFromServer(ours); err != nil {
		return false, err
	}
	if err := readFromServer(theirs); !errors.Is(err, unix.EIO) {
		return false, err
	}
	return true, nil
}

// readFromServer reads the first byte past the page cache, and leaves the file's offset alone. NFS needs no alignment for O_DIRECT.
func readFromServer(fd int) error {
	const largestFolio = 2 << 20 // the kernel drops only whole folios
	if err := unix.Fadvise(fd, 0, largestFolio, unix.FADV_DONTNEED); err != nil {
		return err
	}
	_, err := unix.Pread(fd, make([]byte, 1), 0)
	return err
}
