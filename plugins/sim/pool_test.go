package sim_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestASharedDirectoryThatHasVanishedIsNotCreatedAgain(t *testing.T) {
	t.Parallel()
	s, err := sim.OpenStorage(sim.Config{Dir: t.TempDir(), ClusterID: "c"})
	succeed(t, err)
	pool := plugins.PoolSpec{Name: "nas", Path: filepath.Join(t.TempDir(), "nas"), Shared: true}
	succeed(t, os.Mkdir(pool.Path, 0o700))
	_, err = s.Status(t.Context(), pool)
	succeed(t, err)

	succeed(t, os.RemoveAll(pool.Path))
	if _, err := s.List(t.Context(), pool); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("got %v, want unavailable", err)
	}
	if _, err := os.Stat(pool.Path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory is back: %v", err)
	}
}
