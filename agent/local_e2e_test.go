//go:build e2e

package agent_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestAGuestWhoseDiskOthersSeeIsOnlyStoppedAlone: it runs here, so its end makes room for
// nobody; once it has ended, nothing says that no other node has it.
func TestAGuestWhoseDiskOthersSeeIsOnlyStoppedAlone(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(h.onShared("web"))
	h.log.broken.Store(true)
	index := h.log.f.Index()
	h.until("the lease is over", func(*fsm.View) bool { return h.local("web").Note != "" })
	h.startsNotAlone("web", seesItsDisk)
	console, err := h.agent.LocalConsole(t.Context(), api.DefaultTenant, "web", false)
	if err != nil {
		t.Fatal(err)
	}
	if err := console.Close(); err != nil {
		t.Error(err)
	}
	h.askHere("web", api.PowerOff, false)
	h.untilGuest(id, api.InstanceStopped)
	h.askHere("web", api.PowerOff, true) // again
	h.startsNotAlone("web", seesItsDisk)
	h.end()
	h.launch()
	h.until("the new agent knows its machine", func(*fsm.View) bool { _, err := h.agent.LocalVMs(); return err == nil })
	h.startsNotAlone("web", seesItsDisk)

	h.log.broken.Store(false)
	if got := h.handedIn("web", index); !strings.Contains(got, "stopped on node1 at ") {
		t.Errorf("the journal says %s", got)
	}
	if d, _ := h.domain(id); h.vm("web").On() || d.State != api.InstanceStopped {
		t.Errorf("the cluster wants power %q, and the guest is %s", h.vm("web").Power, d.State)
	}
}

// TestAVMWithoutDisksIsNotStartedAlone: it may have been given to another node, which leaves
// nothing behind here that would be missing.
func TestAVMWithoutDisksIsNotStartedAlone(t *testing.T) {
	t.Parallel()
	h := one(t)
	live := vm("live")
	live.Disks = nil
	id := h.run(live)
	h.log.broken.Store(true)
	h.until("the lease is over", func(*fsm.View) bool { return h.local("live").Note != "" })
	h.askHere("live", api.PowerOff, false)
	h.untilGuest(id, api.InstanceStopped)
	h.startsNotAlone("live", "it has no local disk")
}
