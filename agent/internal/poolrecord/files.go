package poolrecord

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/plugins"
)

const recordsDir = "records"

// Files is the Store of a directory pool: PATH/records/ID.
type Files struct{}

// HasFile reports whether a directory pool holds a volume.
func HasFile(path, id string) bool {
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		if _, err := os.Lstat(filepath.Join(path, "volumes", id+"."+format)); err == nil {
			return true
		}
	}
	return false
}

// openRecords follows no link out of the pool. Opening a directory also makes an NFS client check its cached entries.
func openRecords(pool plugins.PoolSpec) (*os.Root, error) {
	root, err := os.OpenRoot(pool.Path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // it was only read
	return root.OpenRoot(recordsDir)
}

// ReadRecords implements Store.
func (Files) ReadRecords(_ context.Context, pool plugins.PoolSpec, ids []string) (map[string][]byte, error) {
	dir, err := openRecords(pool)
	if err != nil {
		return nil, unlessMissing(err)
	}
	defer func() { _ = dir.Close() }() // it was only read
	records := map[string][]byte{}
	var failed error
	for _, id := range ids {
		records[id], err = readFile(dir, id)
		failed = cmp.Or(failed, err)
	}
	return records, failed
}

func readFile(dir *os.Root, name string) ([]byte, error) {
	file, err := dir.Open(name)
	if err != nil {
		return nil, unlessMissing(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	return io.ReadAll(io.LimitReader(file, recordBytesMax))
}

// WriteRecord implements Store.
func (Files) WriteRecord(_ context.Context, pool plugins.PoolSpec, id string, record []byte) error {
	if record != nil {
		if !HasFile(pool.Path, id) { // e.g. the pool is not mounted
			return plugins.MissingIn(pool, api.KindVolume, id)
		}
		if err := os.Mkdir(filepath.Join(pool.Path, recordsDir), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	dir, err := openRecords(pool)
	if err != nil {
		return unlessMissing(err)
	}
	defer func() { _ = dir.Close() }() // atomicfile syncs it
	if record == nil {
		return unlessMissing(dir.Remove(id))
	}
	return atomicfile.Write(filepath.Join(pool.Path, recordsDir, id), record, 0o600)
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
