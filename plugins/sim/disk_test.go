package sim_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestVolumesKeepTheirContract(t *testing.T) {
	t.Parallel()
	plugintest.Volumes(t, plugintest.Directories(), func(t testing.TB) plugintest.VolumeStore {
		s, err := sim.OpenStorage(sim.Config{Dir: t.TempDir(), ClusterID: "c"})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}, nil, nil)
}

func TestDisksKeepTheirContract(t *testing.T) {
	t.Parallel()
	config := sim.Config{Dir: t.TempDir(), ClusterID: "c", CopyTime: 200 * time.Millisecond}
	h, err := sim.OpenHypervisor(config)
	if err != nil {
		t.Fatal(err)
	}
	s, err := sim.OpenStorage(config)
	if err != nil {
		t.Fatal(err)
	}
	plugintest.Disks(t, plugintest.DiskMachine{
		Hypervisor: h, Disks: h, Store: s,
		Here:   plugins.PoolSpec{Name: "here", Path: filepath.Join(t.TempDir(), "here")},
		There:  plugins.PoolSpec{Name: "there", Path: filepath.Join(t.TempDir(), "there")},
		Spec:   plugins.DomainSpec{ID: uuid.NewString(), Name: "default.web", ClusterID: "c", Gen: 1, CPUs: 1, MemoryBytes: api.GiB},
		Booted: func(testing.TB, string) {}, Grown: func(testing.TB, string, int64) {}, Writes: func(testing.TB, string, string) {},
		Stands: func(_ testing.TB, id string) bool { return h.Stands(id) },
		Again: func(t testing.TB) plugins.Hypervisor {
			later, err := sim.OpenHypervisor(config)
			if err != nil {
				t.Fatal(err)
			}
			return later
		},
	})
}

func TestACopyOfARawImageKeepsItsBytes(t *testing.T) {
	t.Parallel()
	s, err := sim.OpenStorage(sim.Config{Dir: t.TempDir(), ClusterID: "c"})
	if err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat([]byte("disk"), int(api.MiB/4))
	local := plugins.PoolSpec{Name: "local", Path: t.TempDir()}
	spec := plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB, SHA256: fmt.Sprintf("%x", sha256.Sum256(want))}
	image, err := s.ImportImage(t.Context(), local, spec, bytes.NewReader(want))
	if err != nil {
		t.Fatal(err)
	}
	san := plugins.PoolSpec{Name: "san", Path: t.TempDir()}
	volume, err := s.CopyVolume(t.Context(), san, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2}, image, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteImage(t.Context(), local, image.ID); err != nil {
		t.Fatal(err)
	}
	if got, err := sim.ReadBytes(volume.Source.Path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %.16q, %v", got, err)
	}
}
