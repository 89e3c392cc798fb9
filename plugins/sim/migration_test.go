package sim_test

import (
	"bufio"
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/sim"
)

// countedAbove reads the guest's console until it shows a tick above a number.
func countedAbove(t testing.TB, h plugins.Hypervisor, id string, above int) int {
	t.Helper()
	c, err := h.Console(t.Context(), id, true)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	timer := time.AfterFunc(time.Minute, func() { _ = c.Close() })
	defer timer.Stop()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		var n int
		if _, err := fmt.Sscanf(lines.Text(), "tick %d ", &n); err == nil && n > above {
			return n
		}
	}
	t.Fatalf("the guest does not count above %d", above)
	return 0
}

func TestWhatAGuestLeftIsSetAsideWhenItComesBack(t *testing.T) {
	t.Parallel()
	here, there := newMachine(t), newMachine(t)
	there.config.ClusterID = here.config.ClusterID
	spec := here.spec(t)
	spec.TPM = true
	from, to := here.open(t).(*sim.Hypervisor), there.open(t).(*sim.Hypervisor)
	defer func() { _ = from.Close(); _ = to.Close() }()
	plugintest.Return(t, from, to, spec, func() {}, func() {})
}
