package sim_test

import (
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestTransfersKeepTheirContract(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := sim.OpenStorage(sim.Config{Dir: t.TempDir(), ClusterID: "11111111-1111-4111-8111-111111111111"})
	must(err)
	readAt := func(_ testing.TB, s plugins.Source, name string) string {
		text, err := sim.DataAt(s.Path, name)
		must(err)
		return text
	}
	plugintest.Transfers(t, plugintest.TransferRig{
		Kind: plugintest.Directories(), Store: s, ReadAt: readAt,
		Read:  func(t testing.TB, s plugins.Source) string { return readAt(t, s, "") },
		Write: func(_ testing.TB, s plugins.Source, text string) { must(sim.WriteVolume(s.Path, text)) },
		Take:  func(_ testing.TB, s plugins.Source, name string) { must(sim.TakeSnapshot(s.Path, name)) },
	})
}
