package plugins

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/internal/lib/filelock"
)

// Making notes, in files of a directory of this machine, which objects its processes are
// making elsewhere, as in a pool of Ceph. The note of an object is locked by the process
// that makes it, and the lock ends with that, wherever it was killed: what is half made, and
// may be as large as a disk, is known as a leftover at once.
type Making struct{ Dir string }

const (
	makingPrefix = ".making-"
	makingKept   = 24 * time.Hour // the note of an object that was never begun, or is gone
)

// Begin notes that this process makes the object, until done is called with whether
// something may be left of it.
func (m Making) Begin(object string) (done func(left bool), err error) {
	if err := os.MkdirAll(m.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("record pending creation: %w", err)
	}
	f, err := os.CreateTemp(m.Dir, makingPrefix+"*.new")
	if err != nil {
		return nil, fmt.Errorf("record pending creation: %w", err)
	}
	// It gets the name that Abandoned looks for once it is locked.
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		err = os.Rename(f.Name(), m.path(object))
	}
	if err != nil {
		_ = os.Remove(f.Name())
		_ = f.Close()
		return nil, fmt.Errorf("record pending creation: %w", err)
	}
	return func(left bool) {
		if !left {
			m.Forget(object)
		}
		_ = filelock.Release(f)
	}, nil
}

// Abandoned reports whether a process of this machine was making the object, and has ended
// or given up before it was made or removed.
func (m Making) Abandoned(object string) bool { return free(m.path(object)) }

// Forget removes the note of an object that is not there any more.
func (m Making) Forget(object string) { _ = os.Remove(m.path(object)) }

// Clean removes notes that are old and nobody's: nothing came of what they are about.
func (m Making) Clean() error {
	notes, err := filepath.Glob(m.path("*"))
	for _, note := range notes {
		info, missing := os.Lstat(note)
		if missing != nil || time.Since(info.ModTime()) < makingKept || !free(note) {
			continue
		}
		if gone := os.Remove(note); gone != nil && !errors.Is(gone, fs.ErrNotExist) {
			err = errors.Join(err, gone)
		}
	}
	return err
}

func (m Making) path(object string) string { return filepath.Join(m.Dir, makingPrefix+object) }

// free reports whether the file is there, and no process has it locked.
func free(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = filelock.Release(f) }()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
}
