package bridge

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// left is a server that an earlier process left running. It is no child of
// ours, so it is watched through a descriptor of its process.
type left struct {
	process *os.Process
	pidfd   *os.File
	gone    sync.Once // guards the release of both
}

// findLeft lists the servers that earlier processes left on a bridge, found by
// their command lines: the file with the number of a process may be missing, or
// of another time.
func (n *Network) findLeft(bridge string) []*left {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer func() { _ = dir.Close() }()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}
	mark := []byte("\x00" + (&server{network: n, bridge: bridge}).mark() + "\x00")
	var out []*left
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil && runs(pid, mark) {
			if l := hold(pid, mark); l != nil {
				out = append(out, l)
			}
		}
	}
	return out
}

func runs(pid int, mark []byte) bool {
	command, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && bytes.Contains(command, mark)
}

// hold takes hold of a process. Its number may belong to another one by now:
// that is looked at while it is held.
func hold(pid int, mark []byte) *left {
	process, err := os.FindProcess(pid)
	if err != nil {
		return nil
	}
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil || !runs(pid, mark) || hasEnded(fd) {
		if err == nil {
			_ = unix.Close(fd)
		}
		_ = process.Release()
		return nil
	}
	return &left{process: process, pidfd: os.NewFile(uintptr(fd), "pidfd")}
}

func hasEnded(pidfd int) bool {
	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0)
	return err == nil && ready > 0
}

// inNamespace reports whether the process is in the network namespace of this
// Network. One of a machine that was set up anew may not be.
func (l *left) inNamespace(n *Network) bool {
	theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", l.process.Pid))
	if err != nil {
		return false
	}
	ours := ""
	err = n.within(func() (err error) {
		ours, err = os.Readlink("/proc/thread-self/ns/net")
		return err
	})
	return err == nil && ours == theirs
}

// wait blocks until the process has ended, which is true, or until letGo was
// called or the deadline of pidfd is over.
func (l *left) wait() bool {
	conn, err := l.pidfd.SyscallConn()
	if err != nil {
		return false
	}
	return conn.Read(func(fd uintptr) bool { return hasEnded(int(fd)) }) == nil
}

// end ends the process and waits for that.
func (l *left) end() {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		_ = l.process.Signal(signal)
		if err := l.pidfd.SetReadDeadline(time.Now().Add(serverEnd)); err != nil {
			return
		}
		if l.wait() {
			return
		}
	}
}

// letGo ends the watch. It may be called by several at once.
func (l *left) letGo() {
	l.gone.Do(func() { _ = errors.Join(l.pidfd.Close(), l.process.Release()) })
}

// adopt makes the server that an earlier process left on the bridge s, if it
// is one and runs with this configuration.
func (n *Network) adopt(s *server) bool {
	all := n.findLeft(s.bridge)
	config, err := n.root.ReadFile(s.bridge + configSuffix)
	if len(all) != 1 || err != nil || string(config) != s.config || !all[0].inNamespace(n) {
		for _, l := range all {
			l.letGo()
		}
		return false
	}
	s.takeOver(all[0])
	n.logger.Info("reusing the DHCP server started by a previous agent", "bridge", s.bridge)
	return true
}

// endLeft ends the servers that earlier processes left on the bridge.
func (n *Network) endLeft(bridge string) {
	for _, l := range n.findLeft(bridge) {
		l.end()
		l.letGo()
	}
}
