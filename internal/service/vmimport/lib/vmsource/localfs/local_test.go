package localfs_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/localfs"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOnlyTheUnchangedFilesOfTheSourceAreOffered(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	located := filepath.Join(t.TempDir(), "vm-100-disk-1")
	disk := strings.Repeat("x", int(api.MiB))
	check(t, os.WriteFile(located, []byte(disk), 0o600))
	check(t, os.Symlink(located, filepath.Join(dir, "link")))
	for name, text := range map[string]string{
		"100.conf": "virtio0: a:vm-100-disk-0\nvirtio1: b:vm-100-disk-1\n", "vm-100-disk-0": disk, "vm-101-disk-0": disk, "notes.txt": "private",
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	for _, path := range []string{dir, filepath.Join(dir, "100.conf")} {
		files, err := localfs.Find(localfs.Location{Path: path, Locate: func(string) (string, error) { return located, nil }})
		check(t, err)
		t.Cleanup(files.Close)
		_, err = vmsource.Open(t.Context(), files, files.Main, vmsource.Options{Disks: files.Disks})
		check(t, err)
		_, contents := files.Offer(files.Belongs)
		if !slices.Equal(contents.Names(), []string{located, "100.conf", "vm-100-disk-0"}) || slices.Contains(files.Names(), "link") {
			t.Fatalf("%s offers %q of %q", path, contents.Names(), files.Names())
		}
		check(t, os.Truncate(located, contents[located].Size()+512))
		if _, err := contents[located].ReadAt(make([]byte, 1), 0); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("reading a changed file gives %v", err)
		}
	}
}
