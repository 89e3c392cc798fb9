package dir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/filelock"
)

const (
	tempPrefix  = ".new-"
	tempLock    = ".lock"         // ends the name of what lies beside a temporary file while it is made
	leftoverAge = 24 * time.Hour  // an older temporary file belongs to nobody
	cleanupWait = 2 * time.Second // after which the cleanup of a shared pool continues in the background
)

// temporary lets do write a file in the folder of kind, whose name below the pool it is
// given, and put it where it belongs. Nothing is left of it when that fails.
//
// Beside the file lies another one that this process has locked. The lock ends with the
// process, wherever that was killed, and whoever looks at the pool next removes both: a copy
// may be as large as the disk.
func (p *pool) temporary(kind, format string, do func(temp string) error) error {
	name := filepath.Join(folder(kind), tempPrefix+uuid.NewString())
	f, err := p.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = filelock.Release(f) }()
	// It gets the name that removeLeftovers looks for once it is locked.
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		err = p.root.Rename(name, name+tempLock)
	}
	if err != nil {
		_ = p.root.Remove(name)
		return fmt.Errorf("lock a temporary file: %w", err)
	}
	defer func() { _ = p.root.Remove(name + tempLock) }()
	if err := do(name + "." + format); err != nil {
		_ = p.root.Remove(name + "." + format)
		return err
	}
	return nil
}

// cleanUp removes the leftovers of a pool. On NFS, even listing a directory blocks while a failed host has a write delegation for a
// file in it. The pool must not count as hung then, or no VM of that host could fail over to this node.
func (s *Storage) cleanUp(p *pool) {
	remove := func(p *pool) {
		p.removeLeftovers(imagesDir, s.logger)
		p.removeLeftovers(volumesDir, s.logger)
	}
	if !p.Shared {
		remove(p)
		return
	}
	done := s.cleanups.DoChan(p.Path, func() (any, error) {
		root, err := os.OpenRoot(p.Path) // it may outlive the caller's
		if err != nil {
			return nil, err
		}
		own := &pool{PoolSpec: p.PoolSpec, root: root, open: root.Open}
		defer own.close()
		remove(own)
		return nil, nil
	})
	select {
	case <-done:
	case <-time.After(cleanupWait):
	}
}

// removeLeftovers deletes what an interrupted process left: at once where its lock tells that
// it has ended, else after a day.
func (p *pool) removeLeftovers(dir string, logger hclog.Logger) {
	entries, err := fs.ReadDir(p.root.FS(), dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		if !strings.HasPrefix(e.Name(), tempPrefix) {
			continue
		}
		if made, ok := strings.CutSuffix(name, tempLock); ok {
			p.removeAbandoned(made, logger)
			continue
		}
		if info, err := e.Info(); err != nil || time.Since(info.ModTime()) < leftoverAge {
			continue
		}
		if err := p.root.Remove(name); err == nil {
			logger.Info("removed leftover of an interrupted write", "pool", p.Name, "file", e.Name())
		}
	}
}

// removeAbandoned deletes a temporary file and its lock, unless somebody holds that.
func (p *pool) removeAbandoned(name string, logger hclog.Logger) {
	f, err := p.root.OpenFile(name+tempLock, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer func() { _ = filelock.Release(f) }()
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return
	}
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		if err := p.root.Remove(name + "." + format); err == nil {
			logger.Info("removed leftover of a killed process", "pool", p.Name, "file", filepath.Base(name))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return // the lock stays, to be found again
		}
	}
	_ = p.root.Remove(name + tempLock)
}
