//go:build lab

package cluster_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// TestRealGuestsFailOver has a guest of QEMU on hosts that are drained, lead and are killed, cut
// off for a moment, cut off for long and lose their power, and come back after each. Its disk, and the
// processes of all hosts, say whether it ever ran twice. More hosts are lost, in more ways,
// where the environment says so.
func TestRealGuestsFailOver(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s, y := makeRealHosts(t), &figures{}
		s.makeSurvivor(guest)
		defer y.tellSpared(t)
		defer y.Real.tell(t)
		s.Must("vm", "create", "side", "--memory", "32MiB", "--disk", "16MiB", "--ha", api.HALease) // while the other one boots
		s.keptAndMoved("side", "side-root", "everywhere", api.HALease)
		s.Must("vm", "delete", "side", "--yes")
		s.drained()
		s.watch = startWatch(t, s.runs(0).Name)
		s.losesLeaders(y)
		s.cutForAMoment(y)
		s.cutForLong(y, 0)
		s.withoutPower(y)
		inTurns(t,
			trialsOf(t, "DEBVISOR_REAL_PLUGS", 0, &y.Real.Plugs, func() { s.withoutPower(y) }),
			trials{counted: y.Real.others, want: wanted(t, "DEBVISOR_REAL_OTHERS", 0, y.Real.others()), try: func() { s.another(y) }})
		s.counts()
		s.watch.tell(t)
	})
}
