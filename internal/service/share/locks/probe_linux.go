package locks

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
)

const (
	// qemuWriteByte is the byte of an image that QEMU locks while it may write to it.
	qemuWriteByte = 101

	probeWait  = time.Second // after which a file that does not open counts as locked
	probeKept  = 5 * time.Second
	probeNudge = 500 * time.Millisecond
)

// probe is one look at the locks of a volume. It blocks while a failed host has a delegation, and during a server's grace period.
type probe struct {
	began  time.Time
	done   chan struct{}
	locked bool // valid once done
}

// Locked reports whether another host keeps this node from opening a volume of a shared directory pool. If the VM has failed over
// from a node, it also begins to revoke that node's locks, where that is permitted. It blocks for a few seconds at most.
func (e *Engine) Locked(ctx context.Context, pool *api.Pool, volumeID string, lost *api.Recovery) bool {
	mount, err := e.mountOf(ctx, pool.Path)
	if err != nil || !mount.Shared() || !e.responds(ctx, pool) {
		return false // the start reports what is wrong with the pool
	}
	if lost != nil {
		e.request(revocation{pool: pool, mount: mount, volumeID: volumeID, lost: lost})
	}
	return e.locked(pool, volumeID)
}

func (e *Engine) locked(pool *api.Pool, volumeID string) bool {
	p := e.probe(pool, volumeID)
	locked := p.verdict()
	if p.finished() {
		e.forgetProbe(volumeID, p)
	}
	return locked
}

func (e *Engine) responds(ctx context.Context, pool *api.Pool) bool {
	_, err := e.answers.Do(ctx, pool.Path, answerTimeout, func() (struct{}, error) {
		_, err := modified(pool.Path)
		return struct{}{}, err
	})
	return err == nil
}

// probe returns the look whose result nobody has used yet, or else begins one.
func (e *Engine) probe(pool *api.Pool, volumeID string) *probe {
	e.mu.Lock()
	defer e.mu.Unlock()
	if p := e.probes[volumeID]; p != nil {
		return p
	}
	p := &probe{began: time.Now(), done: make(chan struct{})}
	e.probes[volumeID] = p
	go func() {
		nudged(func() { p.locked = hasRemoteWriter(filepath.Join(pool.Path, "volumes", volumeID)) })
		close(p.done)
		time.AfterFunc(probeKept, func() { e.forgetProbe(volumeID, p) })
	}()
	return p
}

func (e *Engine) forgetProbe(volumeID string, p *probe) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.probes[volumeID] == p {
		delete(e.probes, volumeID)
	}
}

func (p *probe) finished() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *probe) verdict() (locked bool) {
	select {
	case <-p.done:
	case <-time.After(probeWait - time.Since(p.began)):
	}
	return !p.finished() || p.locked
}

// hasRemoteWriter takes the path of a volume without its extension.
func hasRemoteWriter(path string) bool {
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		lock, err := testLock(path + "." + format)
		for errors.Is(err, unix.EINTR) {
			lock, err = testLock(path + "." + format)
		}
		if errors.Is(err, unix.EWOULDBLOCK) { // this host is the server, and has given out a delegation
			return true
		}
		if err == nil {
			// The kernel reports -1 for the locks of this host's own QEMU programs, which the agent ends itself.
			return lock.Type != unix.F_UNLCK && lock.Pid != -1
		}
	}
	return false
}

// testLock opens the file for writing, as QEMU will. Linux's server lets readers pass a dead host's delegation after 45 seconds,
// while writers still wait.
func testLock(path string) (unix.Flock_t, error) {
	const flags = unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: qemuWriteByte, Len: 1}
	fd, err := unix.Open(path, unix.O_RDWR|flags, 0)
	if errors.Is(err, unix.EACCES) || errors.Is(err, unix.EPERM) || errors.Is(err, unix.EROFS) {
		fd, err = unix.Open(path, unix.O_RDONLY|flags, 0)
	}
	if err != nil {
		return lock, err
	}
	defer func() { _ = unix.Close(fd) }()
	return lock, unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &lock)
}

// nudged runs call, and keeps interrupting it with a signal that Go ignores. While a server says "try later", Linux pauses for up to
// 15 seconds between its tries. A signal restarts the system call, so that it ends as soon as the server is ready. Other
// threads in that pause get it too, because the call or the VM's start may queue behind them.
func nudged(call func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := unix.Gettid()
	var nudger sync.WaitGroup
	defer nudger.Wait()
	done := make(chan struct{})
	defer close(done)
	nudger.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(probeNudge):
				for _, id := range append(pausedByNFS(), thread) {
					_ = unix.Tgkill(unix.Getpid(), id, unix.SIGURG) // without it, the call only takes longer
				}
			}
		}
	})
	call()
}

// pausedByNFS lists the threads of this process that sleep in the kernel's NFS 4 client.
func pausedByNFS() (threads []int) {
	tasks, _ := os.ReadDir("/proc/self/task")
	for _, task := range tasks {
		function, _ := os.ReadFile(filepath.Join("/proc/self/task", task.Name(), "wchan")) // the thread may have ended
		if id, err := strconv.Atoi(task.Name()); err == nil && bytes.HasPrefix(function, []byte("nfs4_")) {
			threads = append(threads, id)
		}
	}
	return threads
}
