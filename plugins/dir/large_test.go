package dir_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestALargeVolumeCostsOnlyItsData(t *testing.T) {
	t.Parallel()
	take := func(t testing.TB, s plugins.Source, name string) { qemu(t, "img", "snapshot", "-c", name, s.Path) }
	apply := func(t testing.TB, s plugins.Source, name string) { qemu(t, "img", "snapshot", "-a", name, s.Path) }
	for name, rig := range map[string]plugintest.LargeVolumeRig{
		"raw":         {Format: api.FormatRaw},
		"qcow2":       {Take: take, Apply: apply},
		"qcow2-16TiB": {Take: take, Apply: apply, SizeBytes: 16 * api.TiB},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := open(t).(*dir.Storage)
			rig.Kind = plugintest.Directories()
			rig.Store = store
			rig.Files = store
			plugintest.LargeVolume(t, rig)
		})
	}
}
