package writebarrier

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/internal/lib/atomicfile"
)

const listSuffix = ".json"

// Lists is a directory with one list of files for each writer: a guest, or other work on disks. The agent writes a list
// before the files are opened, and the supervisor reads it under the name of the guard.
type Lists string

// In returns the lists of a node's run directory. Like the kernel's pending writes, that does not survive a reboot.
func In(runDir string) Lists { return Lists(filepath.Join(runDir, "writes")) }

func (l Lists) path(writer string) string {
	return filepath.Join(string(l), filepath.Base(writer)+listSuffix)
}

// Read returns no files for an unknown writer.
func (l Lists) Read(writer string) ([]File, error) {
	raw, err := os.ReadFile(l.path(writer))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var files []File
	if err := json.Unmarshal(raw, &files); err != nil {
		return nil, fmt.Errorf("read %s: %w", l.path(writer), err)
	}
	return files, nil
}

// ReadAll returns the lists by writer.
func (l Lists) ReadAll() (map[string][]File, error) {
	entries, err := os.ReadDir(string(l))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := map[string][]File{}
	for _, entry := range entries {
		writer, ok := strings.CutSuffix(entry.Name(), listSuffix)
		if !ok {
			continue
		}
		all[writer], err = l.Read(writer)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Write replaces a list, and removes an empty one.
func (l Lists) Write(writer string, files []File) error {
	if len(files) == 0 {
		return os.RemoveAll(l.path(writer))
	}
	raw, err := json.Marshal(files)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(l), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(l.path(writer), raw, 0o600)
}
