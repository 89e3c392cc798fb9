// Package localfs is the files of an import on the user's machine.
package localfs

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/remote"
)

const (
	depthMax       = 3
	directoriesMax = 1024
	namedMax       = 256 // room for the files that are added by name
)

// Files is a vmsource.FS of the files that may belong to a source. Only those that were opened are offered to a node.
type Files struct {
	openers map[string]func() (*os.File, error)
	opened  map[string]*file
}

// New returns Files without any. The caller closes them.
func New() *Files {
	return &Files{openers: map[string]func() (*os.File, error){}, opened: map[string]*file{}}
}

// Add adds a file or block device that the user has chosen. It may be a link.
func (f *Files) Add(name, path string) {
	f.openers[name] = func() (*os.File, error) {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if mode := info.Mode(); !mode.IsRegular() && mode.Type() != os.ModeDevice {
			return nil, api.Errorf(api.CodeInvalid, "is not a regular file or block device")
		}
		return os.Open(path)
	}
}

// AddDirectory adds the regular files in and below a directory, the nearest first. It omits links and hidden names.
func (f *Files) AddDirectory(dir string) error {
	queue := []string{"."}
	for i := 0; i < min(len(queue), directoriesMax); i++ {
		entries, err := os.ReadDir(filepath.Join(dir, queue[i]))
		if err != nil && i == 0 {
			return err
		}
		for _, entry := range entries {
			name := path.Join(queue[i], entry.Name())
			switch {
			case len(f.openers) >= vmsource.FilesMax-namedMax:
				return nil
			case strings.HasPrefix(entry.Name(), "."):
			case entry.IsDir() && strings.Count(name, "/") < depthMax:
				queue = append(queue, name)
			case entry.Type().IsRegular():
				f.openers[name] = func() (*os.File, error) { return os.OpenInRoot(dir, name) }
			}
		}
	}
	return nil
}

// Names implements vmsource.FS.
func (f *Files) Names() []string { return slices.Sorted(maps.Keys(f.openers)) }

// Open implements vmsource.FS.
func (f *Files) Open(name string) (vmsource.Content, error) {
	if opened := f.opened[name]; opened != nil {
		return opened, nil
	}
	if f.openers[name] == nil {
		return nil, fs.ErrNotExist
	}
	handle, err := f.openers[name]()
	if err != nil {
		return nil, err
	}
	opened := &file{handle: handle}
	opened.version, err = versionOf(handle)
	if err == nil {
		opened.size, err = handle.Seek(0, io.SeekEnd)
	}
	if err != nil {
		_ = handle.Close()
		return nil, err
	}
	f.opened[name] = opened
	return opened, nil
}

// Offer lists the opened files and returns their contents. Of the others, it lists the names for which mention is true, so that the
// plan can report them as unused.
func (f *Files) Offer(mention func(name string) bool) (listed []remote.File, contents vmsource.MapFS) {
	contents = vmsource.MapFS{}
	for _, name := range f.Names() {
		if opened := f.opened[name]; opened != nil {
			contents[name] = opened
			listed = append(listed, remote.File{Name: name, SizeBytes: opened.size, Version: opened.version, Sparse: true})
		} else if mention(name) {
			listed = append(listed, remote.File{Name: name, Withheld: true})
		}
	}
	return listed, contents
}

// Close closes the opened files.
func (f *Files) Close() {
	for _, opened := range f.opened {
		_ = opened.handle.Close() // it was only read
	}
}

// file implements vmsource.Content and vmsource.Sparse.
type file struct {
	handle  *os.File
	size    int64
	version string
}

// versionOf is empty for a block device, whose times say nothing about its content.
func versionOf(handle *os.File) (string, error) {
	info, err := handle.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return "", err
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano(), changeTime(info)), nil
}

func (f *file) unchanged() error {
	now, err := versionOf(f.handle)
	if err == nil && now != f.version {
		return api.Errorf(api.CodeConflict, "%s changed during the import", f.handle.Name()).Do("shut the source VM down first")
	}
	return err
}

func (f *file) Size() int64 { return f.size }

func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.handle.ReadAt(p, offset)
	if changed := f.unchanged(); changed != nil {
		return 0, changed
	}
	return n, err
}

func (f *file) NextData(offset int64) (start, end int64, err error) {
	start, end = nextData(f.handle, offset, f.size)
	return start, end, f.unchanged()
}
