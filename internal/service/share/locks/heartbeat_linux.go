package locks

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/nfsrevoke"
)

// A heartbeat is the modification time of the directory heartbeats/NODE-ID in the pool. The server sets that time, so the clocks of
// the hosts do not matter. A file would not do: reading one blocks while a failed host has its delegation.
const (
	heartbeatsDir = "heartbeats"
	stalledDir    = "stalled" // inside a heartbeat; its time is the end of the last stall

	silenceMin = 6 * time.Second // by the server's clock; less than the shortest expiry of a node
)

func heartbeatOf(pool *api.Pool, node *api.Node) string {
	return filepath.Join(pool.Path, heartbeatsDir, node.ID)
}

// controlFile is locked by the process that beats in dir. That process ends when the file is deleted.
func (e *Engine) controlFile(dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return filepath.Join(e.RunDir, heartbeatsDir, e.Node, hex.EncodeToString(sum[:16]))
}

// keepHeartbeat reports whether this node's heartbeat reaches the server. An error means that the server has not answered.
func (e *Engine) keepHeartbeat(ctx context.Context, pool *api.Pool) (bool, error) {
	self := fsm.Nodes.Get(e.State(), e.Node)
	if self == nil {
		return false, nil
	}
	dir := heartbeatOf(pool, self)
	return e.beats.Do(ctx, dir, answerTimeout, func() (bool, error) {
		beating, err := e.checkHeartbeat(dir)
		if err != nil {
			e.Logger.Warn("cannot keep a heartbeat on the NFS server", "pool", pool.Name, "error", err)
		}
		return beating, nil
	})
}

func (e *Engine) checkHeartbeat(dir string) (beating bool, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return false, err
	}
	if err := e.startHeartbeat(dir); err != nil {
		return false, err
	}
	now, err := serverTime(filepath.Dir(dir))
	if err != nil {
		return false, err
	}
	last, err := modified(dir)
	if err != nil || now.Sub(last) < silenceMin {
		return err == nil, err
	}
	time.Sleep(nfsrevoke.Observation) // it may have just been started
	next, err := modified(dir)
	return err == nil && !next.Equal(last), err
}

// startHeartbeat starts a process that outlives the agent, unless it is already running.
func (e *Engine) startHeartbeat(dir string) error {
	path := e.controlFile(dir)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	control, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = control.Close() }() // the process keeps the lock
	err = unix.Flock(int(control.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", path, err)
	}
	args := slices.Concat(e.HeartbeatProgram[1:], []string{dir, filepath.Join(dir, stalledDir)})
	cmd := exec.Command(e.HeartbeatProgram[0], args...) // #nosec G204 -- this program itself
	cmd.Dir = "/"
	cmd.Stdin = control
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // the next report starts it again
	return nil
}

// stopHeartbeats ends the heartbeats that no pool needs. The state must be current.
func (e *Engine) stopHeartbeats(view *fsm.View) error {
	files, err := filepath.Glob(filepath.Join(e.RunDir, heartbeatsDir, e.Node, "*"))
	self := fsm.Nodes.Get(view, e.Node)
	for pool := range fsm.Pools.All(view) {
		if self != nil && pool.RevokeLocks && pool.On(e.Node) {
			needed := e.controlFile(heartbeatOf(pool, self))
			files = slices.DeleteFunc(files, func(file string) bool { return file == needed })
		}
	}
	for _, file := range files {
		err = errors.Join(err, os.Remove(file))
	}
	return err
}

// silent reports whether a node has stopped reaching the server, while this one has not. A missing heartbeat proves nothing.
func silent(pool *api.Pool, node, self *api.Node) (bool, error) {
	dir := heartbeatOf(pool, node)
	before, err := modified(dir)
	if err != nil {
		return false, err
	}
	time.Sleep(nfsrevoke.Observation)
	now, err := serverTime(filepath.Dir(dir))
	if err != nil {
		return false, err
	}
	last, err := modified(dir)
	if err != nil {
		return false, err
	}
	stalled, err := modified(filepath.Join(heartbeatOf(pool, self), stalledDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	// After an outage of the server or the network, a healthy host can take a minute longer than this one to reconnect.
	sharedOutage := stalled.After(last)
	return last.Equal(before) && now.Sub(last) >= silenceMin && !sharedOutage, nil
}

// serverTime reads the server's clock by touching a directory.
func serverTime(dir string) (time.Time, error) {
	if err := unix.Utimes(dir, nil); err != nil {
		return time.Time{}, fmt.Errorf("touch %s: %w", dir, err)
	}
	return modified(dir)
}

// modified asks the server, and not the kernel's cache.
func modified(path string) (time.Time, error) {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, unix.STATX_MTIME, &stat); err != nil {
		return time.Time{}, fmt.Errorf("read the time of %s: %w", path, err)
	}
	return time.Unix(stat.Mtime.Sec, int64(stat.Mtime.Nsec)), nil
}
