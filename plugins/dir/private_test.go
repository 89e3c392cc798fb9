package dir_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
)

func TestOnlyLocalPoolsCloseTheImagesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for shared, want := range map[bool]os.FileMode{false: 0o600, true: 0o644} {
		pool := plugins.PoolSpec{Name: "own", Path: t.TempDir(), Shared: shared}
		image := filepath.Join(pool.Path, "images", uuid.NewString()+".raw")
		err := errors.Join(os.Mkdir(filepath.Dir(image), 0o711), os.WriteFile(image, nil, 0o600), os.Chmod(image, 0o644))
		if shared {
			err = errors.Join(err, os.WriteFile(filepath.Join(pool.Path, dir.SharedMark), nil, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := open(t).Status(t.Context(), pool); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(image); err != nil || info.Mode().Perm() != want {
			t.Errorf("shared: %v: got %v, %v; want the mode %v", shared, info, err, want)
		}
	}
}
