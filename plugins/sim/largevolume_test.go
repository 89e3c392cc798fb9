package sim_test

import (
	"bytes"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestALargeVolumeCostsOnlyItsData(t *testing.T) {
	t.Parallel()
	must := func(t testing.TB, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := sim.OpenStorage(sim.Config{Dir: t.TempDir(), ClusterID: uuid.NewString()})
	must(t, err)
	plugintest.LargeVolume(t, plugintest.LargeVolumeRig{
		Kind: plugintest.Directories(), Store: s, Files: s,
		Take: func(t testing.TB, s plugins.Source, name string) { must(t, sim.TakeSnapshot(s.Path, name)) },
		Apply: func(t testing.TB, s plugins.Source, name string) {
			must(t, sim.ApplyDisk(t.Context(), plugins.DiskSpec{Source: s}, name))
		},
		Write: func(t testing.TB, s plugins.Source, ranges map[plugins.Range]byte) {
			for r, value := range ranges {
				if value == 0 {
					must(t, sim.Discard(s.Path, r))
				} else {
					must(t, sim.WriteBytes(s.Path, r.Offset, bytes.Repeat([]byte{value}, int(r.Length))))
				}
			}
		},
		Check: func(t testing.TB, s plugins.Source, ranges map[plugins.Range]byte) {
			must(t, sim.ViewDisk(s.Path, func(disk plugins.DiskView) error {
				for r, value := range ranges {
					got := make([]byte, r.Length)
					_, err := disk.ReadAt(got, r.Offset)
					if err != nil || bytes.Count(got, []byte{value}) != len(got) {
						t.Errorf("the range %v lacks the bytes %d: %v", r, value, err)
					}
				}
				return nil
			}))
		},
	})
}
