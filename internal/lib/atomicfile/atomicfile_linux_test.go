package atomicfile_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/internal/lib/atomicfile"
)

func TestWriteReplacesAFileWithoutChangingTheOldOne(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	name := filepath.Join(dir, "file")
	if err := atomicfile.Write(name, []byte("old and long"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(name, name+".old"); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.Write(name, []byte("new"), 0o664); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{name: "new", name + ".old": "old and long"} {
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s: got %q, %v; want %q", file, got, err, want)
		}
	}
	if info, err := os.Stat(name); err != nil || info.Mode() != 0o664 {
		t.Errorf("mode: got %v, %v", info, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 2 {
		t.Errorf("directory: got %v, %v", entries, err)
	}
}

func TestAFailedWriteLeavesNoTemporaryFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	name := filepath.Join(dir, "directory")
	if err := atomicfile.Write(filepath.Join(name, "file"), nil, 0o600); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing directory: got %v", err)
	}
	if err := os.Mkdir(name, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.Write(name, []byte("new"), 0o600); err == nil {
		t.Error("a directory was replaced")
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("directory: got %v, %v", entries, err)
	}
}
