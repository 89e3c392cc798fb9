package watchdog

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Linux allows one opener of a watchdog, and pets it at the last close. So the descriptor stays open from one supervisor to the
// next: across an exec, and in systemd's file descriptor store (sd_notify(3)). A supervisor that dies then pets nothing.

const (
	descriptorsDir = "/proc/self/fd"
	storedName     = "FDNAME=watchdog"
)

// descriptor finds a watchdog that this process has open; -1: there is none.
func descriptor() (fd int, device string) {
	entries, _ := os.ReadDir(descriptorsDir) // then opening the device reports that it is busy
	for _, e := range entries {
		device, _ := os.Readlink(filepath.Join(descriptorsDir, e.Name()))
		if fd, err := strconv.Atoi(e.Name()); err == nil && strings.HasPrefix(device, devDir+"/watchdog") {
			return fd, device
		}
	}
	return -1, ""
}

// inherited returns nil unless a predecessor or systemd has left a watchdog open in this process.
func inherited() *os.File {
	fd, device := descriptor()
	if fd < 0 {
		return nil
	}
	return os.NewFile(uintptr(fd), device)
}

// KeepAcrossExec sets whether the programs that this process executes get its watchdog, if it has one open.
func KeepAcrossExec(keep bool) {
	flags := unix.FD_CLOEXEC
	if keep {
		flags = 0
	}
	if fd, _ := descriptor(); fd >= 0 {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFD, flags) // it is open
	}
}

func store(f *os.File) {
	notifySystemd("FDSTORE=1\nFDPOLL=0\n"+storedName, unix.UnixRights(int(f.Fd())))
}

func unstore() { notifySystemd("FDSTOREREMOVE=1\n"+storedName, nil) }

// notifySystemd does nothing without systemd, and never waits for it.
func notifySystemd(text string, rights []byte) {
	socket := os.Getenv("NOTIFY_SOCKET")
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(fd) }()
	if socket != "" {
		_ = unix.Sendmsg(fd, []byte(text), rights, &unix.SockaddrUnix{Name: socket}, 0)
	}
}
