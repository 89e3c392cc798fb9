package cluster

import (
	"os"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// segmentFiles is the WAL's file system, with fdatasync in place of fsync. An append to a preallocated segment mostly changes
// no metadata but the file's times, for which fsync would commit the file system's journal.
type segmentFiles struct{ *walfs.FS }

// Create implements types.VFS.
func (s segmentFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	return withDataSync(s.FS.Create(dir, name, size))
}

// OpenWriter implements types.VFS.
func (s segmentFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	return withDataSync(s.FS.OpenWriter(dir, name))
}

func withDataSync(f types.WritableFile, err error) (types.WritableFile, error) {
	switch file := f.(type) {
	case *walfs.File:
		return &segmentFile{WritableFile: f, file: &file.File}, err
	case *os.File:
		return &segmentFile{WritableFile: f, file: file}, err
	}
	return f, err
}

// segmentFile is a segment that the WAL appends to. The WAL serializes its calls of Sync.
type segmentFile struct {
	types.WritableFile
	file   *os.File
	synced bool
}

// Sync leaves the first call to the WAL, which then also syncs the directory of a new segment.
func (f *segmentFile) Sync() error {
	if f.synced {
		return syncData(f.file)
	}
	err := f.WritableFile.Sync()
	f.synced = err == nil
	return err
}
