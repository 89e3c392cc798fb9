package dir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func newQCOW2(t *testing.T, options ...string) plugins.Source {
	t.Helper()
	file := plugins.Source{Path: filepath.Join(t.TempDir(), "disk.qcow2"), Format: api.FormatQCOW2}
	qemu(t, "img", append([]string{"create", "-f", "qcow2", file.Path, "8M"}, options...)...)
	return file
}

func TestALinkedVolumeIsNeverReplacedByAnotherFile(t *testing.T) {
	t.Parallel()
	s := open(t).(plugins.Linker)
	pool := plugins.PoolSpec{Name: "local", Path: filepath.Join(t.TempDir(), "pool")}
	file, id := newQCOW2(t), uuid.NewString()
	if found, err := s.LinkableVolume(t.Context(), pool, file); err != nil || found.SizeBytes != 8*api.MiB || found.Inside {
		t.Fatalf("got %+v, %v", found, err)
	}
	for range 2 { // an adoption can be repeated
		stored, err := s.LinkVolume(t.Context(), pool, id, file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.LinkVolume(t.Context(), pool, id, newQCOW2(t)); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("another file for the same volume: got %v, want a conflict", err)
		}
		original, _ := os.Stat(file.Path)
		linked, _ := os.Stat(stored.Source.Path)
		if !os.SameFile(original, linked) {
			t.Errorf("%s is not the adopted file", stored.Source.Path)
		}
	}
}

func TestOnlyASelfContainedFileIsLinked(t *testing.T) {
	t.Parallel()
	s := open(t).(plugins.Linker)
	pool := plugins.PoolSpec{Name: "local", Path: filepath.Join(t.TempDir(), "pool")}
	plain, withSnapshot := newQCOW2(t), newQCOW2(t)
	qemu(t, "img", "snapshot", "-c", "before", withSnapshot.Path)
	if err := os.Symlink(plain.Path, plain.Path+".link"); err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string]plugins.Source{
		"unknown format":    {Path: plain.Path, Format: "vhd"},
		"missing file":      {Path: plain.Path + ".gone", Format: api.FormatQCOW2},
		"symbolic link":     {Path: plain.Path + ".link", Format: api.FormatQCOW2},
		"directory":         {Path: t.TempDir(), Format: api.FormatRaw},
		"backing file":      newQCOW2(t, "-b", plain.Path, "-F", "qcow2"),
		"internal snapshot": withSnapshot,
	} {
		_, planErr := s.LinkableVolume(t.Context(), pool, file)
		_, linkErr := s.LinkVolume(t.Context(), pool, uuid.NewString(), file)
		if api.CodeOf(planErr) != api.CodeConflict || api.CodeOf(linkErr) != api.CodeConflict {
			t.Errorf("%s: got %v and %v, want conflicts", name, planErr, linkErr)
		}
	}
}
