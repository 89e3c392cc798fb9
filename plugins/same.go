package plugins

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// probePattern is of the empty files that tell whether two folders are one. What
// begins so is removed from a pool when it is a day old.
const probePattern = ".new-probe-*"

// Same reports whether two sources are one and the same, by whatever names: a link,
// a mount and a second pool may lead to one file. Whoever removes a copy has to
// know. Both exist.
func (s Source) Same(other Source) (bool, error) {
	if s.Path == other.Path {
		return true, nil
	}
	if !s.Local() || !other.Local() || s.SAN() || other.SAN() { // a SAN volume has one name, and no device unless it is in use
		return false, nil
	}
	one, err := os.Stat(s.Path)
	if err != nil {
		return false, fmt.Errorf("stat copy: %w", err)
	}
	two, err := os.Stat(other.Path)
	if err != nil {
		return false, fmt.Errorf("stat copy: %w", err)
	}
	if os.SameFile(one, two) {
		return true, nil
	}
	if !s.File() || !other.File() {
		return false, nil
	}
	return sameFolder(filepath.Dir(s.Path), filepath.Dir(other.Path))
}

// sameFolder makes a file in one folder and looks for it in the other. Two mounts
// of one export of NFS show each file with another device, so that nothing else
// tells.
func sameFolder(one, two string) (same bool, err error) {
	f, err := os.CreateTemp(one, probePattern)
	if err != nil {
		one, two = two, one // it may be full, or read only
		if f, err = os.CreateTemp(one, probePattern); err != nil {
			return false, fmt.Errorf("compare %s with %s: %w", one, two, err)
		}
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	_, err = os.Lstat(filepath.Join(two, filepath.Base(f.Name())))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
