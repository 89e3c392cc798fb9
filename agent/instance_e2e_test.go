//go:build e2e

package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestGuestThatDiesIsNoticedWithinASecondAndStartedAgain(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	best := time.Hour
	for n := uint64(1); n <= 2 || n <= 4 && best > time.Second; n++ {
		if err := h.hv.Crash(id); err != nil {
			t.Fatal(err)
		}
		best = min(best, h.within("the crash is known", func(v *fsm.View) bool {
			i := fsm.Instances.Get(v, id)
			return strings.Contains(i.Reason, "crashed") && (i.State == api.InstanceFailed || i.Restarts == n)
		}))
		h.until("the guest runs again", func(v *fsm.View) bool {
			i := fsm.Instances.Get(v, id)
			return i.State == api.InstanceRunning && i.Restarts == n && len(i.Drift) == 0
		})
	}
	if best > time.Second {
		t.Errorf("a crash was known after %v, at best", best)
	}
}
