package dir_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
)

func TestNoNewPoolIsCreatedInATemporaryDirectory(t *testing.T) {
	t.Parallel()
	lenient, top := open(t), t.TempDir()
	temporary := filepath.Join(top, "tmp")
	pool := func(path string) plugins.PoolSpec { return plugins.PoolSpec{Name: "p", Path: filepath.Join(top, path)} }
	if _, err := lenient.Status(t.Context(), pool("tmp/old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(temporary, filepath.Join(top, "link")); err != nil {
		t.Fatal(err)
	}
	strict, err := dir.Open(dir.Config{Temporary: []string{temporary}})
	if err != nil {
		t.Fatal(err)
	}
	for path, refused := range map[string]bool{"tmp": true, "tmp/a/b": true, "link/a": true, "tmp/old": false, "tmp2": false} {
		_, err := strict.Status(t.Context(), pool(path))
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "systemd deletes files") {
			t.Errorf("%s: got %v, want refused = %v", path, err, refused)
		}
	}
}
