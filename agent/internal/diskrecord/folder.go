package diskrecord

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
)

// folder is a map with one JSON file for each value, named by its ID.
type folder[T any] struct {
	dir    string
	values map[string]T
}

// openFolder skips what it cannot read, because a damaged record must not keep all VMs from starting.
func openFolder[T any](dir string, log hclog.Logger, check func(T) error) folder[T] {
	f := folder[T]{dir: dir, values: map[string]T{}}
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Error("cannot list the disk records", "error", err)
	}
	for _, file := range files {
		if !api.IsUUID(file.Name()) {
			continue
		}
		if err := f.load(file.Name(), check); err != nil {
			log.Error("ignoring a damaged disk record", "path", filepath.Join(dir, file.Name()), "error", err)
		}
	}
	return f
}

func (f folder[T]) load(id string, check func(T) error) error {
	raw, err := os.ReadFile(filepath.Join(f.dir, id))
	if err != nil {
		return err
	}
	var value T
	if err := json.Unmarshal(raw, &value); err != nil {
		return err
	}
	if err := check(value); err != nil {
		return err
	}
	f.values[id] = value
	return nil
}

func (f folder[T]) put(id string, value T) error {
	raw, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode disk record %s: %w", id, err)
	}
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	if err := atomicfile.Write(filepath.Join(f.dir, id), raw, 0o600); err != nil {
		return fmt.Errorf("write disk record %s: %w", id, err)
	}
	f.values[id] = value
	return nil
}

func (f folder[T]) drop(id string) error {
	if err := os.Remove(filepath.Join(f.dir, id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	delete(f.values, id)
	return nil
}
