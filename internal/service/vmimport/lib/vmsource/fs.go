package vmsource

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/disk"
)

// FilesMax limits the files of a source. VMware splits a disk of 8 TiB into about 4,000.
const FilesMax = 8192

// FS is the files of a source. The readers see nothing else.
type FS interface {
	// Names lists the files, with slashes between directories.
	Names() []string
	// Open opens a file that Names lists. The owner of the FS closes it.
	Open(name string) (Content, error)
}

// Content is the bytes of a file.
type Content = disk.Content

// Sparse is a Content that knows its holes.
type Sparse = disk.Sparse

// OneWay is a Content that is a stream.
type OneWay = disk.OneWay

// MapFS is an FS of files that are open already.
type MapFS map[string]Content

// Names implements FS.
func (m MapFS) Names() []string { return slices.Sorted(maps.Keys(m)) }

// Open implements FS.
func (m MapFS) Open(name string) (Content, error) {
	if m[name] == nil {
		return nil, fs.ErrNotExist
	}
	return m[name], nil
}

// folder opens each file of an FS once, and so knows which were not used.
type folder struct {
	fs     FS
	names  []string // sorted
	opened map[string]*File
}

func newFolder(files FS) (*folder, error) {
	names := slices.Sorted(slices.Values(files.Names()))
	if len(names) > FilesMax {
		return nil, refuse("the source", "has %d files", len(names)).Allow("at most %d", FilesMax).Do("move the VM to a directory of its own")
	}
	return &folder{fs: files, names: names, opened: map[string]*File{}}, nil
}

func (d *folder) has(name string) bool {
	_, found := slices.BinarySearch(d.names, name)
	return found
}

func (d *folder) open(name string) (*File, error) {
	if f := d.opened[name]; f != nil {
		return f, nil
	}
	if !d.has(name) {
		return nil, missingFile(name)
	}
	content, err := d.fs.Open(name)
	if err != nil {
		return nil, about(name, err)
	}
	d.opened[name] = &File{Content: content, Name: name}
	return d.opened[name], nil
}

// beside opens a file that another one refers to.
func (d *folder) beside(from *File, reference string) (*File, error) {
	name, err := d.resolve(from, reference)
	if err != nil {
		return nil, err
	}
	return d.open(name)
}

// resolve returns the name of a file that another one refers to. Its case may differ, as it may on Windows and macOS.
func (d *folder) resolve(from *File, reference string) (string, error) {
	name, err := localName(reference)
	if err != nil {
		return "", err
	}
	name = path.Join(path.Dir(from.Name), name)
	if d.has(name) {
		return name, nil
	}
	similar := slices.DeleteFunc(slices.Clone(d.names), func(other string) bool { return !strings.EqualFold(other, name) })
	if len(similar) != 1 {
		return "", missingFile(name)
	}
	return similar[0], nil
}

func missingFile(name string) error {
	return refuse(name, "is missing from the source").Do("copy or export the VM again, with all its files")
}

// localName cleans a name from a package, and refuses one that leaves it.
func localName(name string) (string, error) {
	cleaned := path.Clean(name)
	if !fs.ValidPath(cleaned) || strings.Contains(name, `\`) || strings.Contains(name, "://") {
		return "", refuse(name, "is a path outside the package").
			Do("copy the file next to the one that refers to it, and refer to it by its name")
	}
	return cleaned, nil
}

func hasExtension(name, extension string) bool { return strings.EqualFold(path.Ext(name), extension) }
