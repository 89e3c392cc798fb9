//go:build e2e

package sim_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestMigratorKeepsItsContract(t *testing.T) {
	t.Parallel()
	here, there := newMachine(t), newMachine(t)
	there.config.ClusterID = here.config.ClusterID
	machines := []*machine{here, there}
	storage, err := sim.OpenStorage(here.config)
	if err != nil {
		t.Fatal(err)
	}
	volume := uuid.NewString()
	plugintest.Migrator(t, plugintest.Migrators{
		Open: func(t testing.TB, i int) plugintest.Migrating { return machines[i].open(t).(*sim.Hypervisor) },
		Spec: func(t testing.TB) plugins.DomainSpec {
			spec := here.spec(t)
			spec.Disks = nil
			return spec
		},
		Disk: func(t testing.TB, place int) plugins.Source {
			t.Helper()
			pool := plugins.PoolSpec{Name: "local", Path: filepath.Join(here.config.Dir, fmt.Sprint("pool", place))}
			if err := storage.DeleteVolume(t.Context(), pool, volume); err != nil {
				t.Fatal(err)
			}
			made, err := storage.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: volume, Format: api.FormatQCOW2, SizeBytes: api.GiB})
			if err != nil {
				t.Fatal(err)
			}
			return made.Source
		},
		Counted: countedAbove, Slowly: 128 * api.MiB,
	})
}
