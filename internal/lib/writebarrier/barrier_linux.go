package writebarrier

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

// beyondEnd is an offset at which a read transfers no data.
const beyondEnd = 1 << 50

// Main is the child process of Await. It blocks while a write is outstanding. An error means that nothing is known.
func Main(argument string) error {
	var files []File
	if err := json.Unmarshal([]byte(argument), &files); err != nil {
		return fmt.Errorf("read the list of files: %w", err)
	}
	mounts, err := mounttable.Read(os.DirFS("/"))
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := f.drain(mounts.Of(f.Path)); err != nil {
			return err
		}
	}
	return nil
}

func (f File) drain(mount mounttable.Entry) error {
	nfs := strings.HasPrefix(f.Type, "nfs")
	if mount.Type != f.Type || nfs && mount.Device != f.Device {
		if nfs && released(f.Device) {
			return nil
		}
		return fmt.Errorf("the file system of %s is no longer mounted there", f.Path)
	}
	file, err := os.Open(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(mount.Point) // the file was deleted, unless another mount hides this one
		return err
	}
	if err != nil {
		return err
	}
	return errors.Join(flush(file), file.Close())
}

// released reports whether the kernel has freed an NFS file system. After a lazy unmount, outstanding writes keep it alive.
func released(device string) bool {
	if _, err := os.Stat("/sys/class/bdi"); err != nil {
		return false
	}
	_, err := os.Stat("/sys/class/bdi/" + device)
	return errors.Is(err, fs.ErrNotExist)
}

func flush(file *os.File) error {
	// A buffered read waits for all direct I/O of the inode: nfs_start_io_read in Linux's fs/nfs/io.c. fsync does not.
	if _, err := file.ReadAt(make([]byte, 1), beyondEnd); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	// The kernel forgets a discard or truncation whose caller was killed, but the request may still be in the socket's buffer.
	// statfs always asks the server, and queues behind it.
	var stat syscall.Statfs_t
	if err := syscall.Fstatfs(int(file.Fd()), &stat); err != nil {
		return fmt.Errorf("statfs %s: %w", file.Name(), err)
	}
	return nil
}
