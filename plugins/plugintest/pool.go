package plugintest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// PoolKind is what the suites have to know of a kind of pools.
type PoolKind struct {
	New     func(t testing.TB) plugins.PoolSpec                           // an empty one, of this test alone
	Left    func(t testing.TB, pool plugins.PoolSpec) []string            // everything that is stored there, in whatever state
	Lose    func(t testing.TB, pool plugins.PoolSpec)                     // everything that is stored there
	Spoil   func(t testing.TB, pool plugins.PoolSpec, had plugins.Stored) // makes a volume unusable behind the storage's back; nil: that cannot be
	Devices bool                                                          // volumes are raw devices, and the files of images are not kept
	Images  int                                                           // of Left, for an image
	Clones  int                                                           // that are made of one volume at once
	Cloned  func(clones int) int                                          // of Left, for a volume with so many linked clones
	Thick   bool                                                          // the devices hold qcow2 at full size; there are no images
	Slow    bool                                                          // each of its programs takes long: what all kinds share is tried with the others
}

// Directories are pools that are directories.
func Directories() PoolKind {
	return PoolKind{
		New: newPool, Left: files, Images: 1, Clones: 50,
		Lose: func(t testing.TB, pool plugins.PoolSpec) {
			if err := os.RemoveAll(pool.Path); err != nil {
				t.Fatal(err)
			}
		},
		Spoil: func(t testing.TB, _ plugins.PoolSpec, had plugins.Stored) {
			if err := os.WriteFile(had.Source.Path, []byte("what a disk full of zeros leaves"), 0o600); err != nil {
				t.Fatal(err)
			}
		},
		Cloned: func(clones int) int { return 1 + clones + 1 }, // and one base
	}
}

// format is what a volume or image has that was asked for in a format.
func (k *PoolKind) format(asked string) string {
	if k.Thick {
		return api.FormatQCOW2
	}
	if k.Devices {
		return api.FormatRaw
	}
	return asked
}

// formats are those that a volume can have: a device is raw, whatever is asked for.
func (k *PoolKind) formats() []string {
	if k.Devices {
		return []string{api.FormatQCOW2}
	}
	return []string{api.FormatQCOW2, api.FormatRaw}
}

func newPool(t testing.TB) plugins.PoolSpec {
	return plugins.PoolSpec{Name: "local", Path: filepath.Join(t.TempDir(), "pool")}
}

// files lists every file of the pool but its lock, so that leftovers show.
func files(t testing.TB, pool plugins.PoolSpec) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(pool.Path, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != ".lock" {
			out = append(out, path)
		}
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
