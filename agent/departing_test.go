package agent_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// attached is a hypervisor to whose guests somebody has given more than debvisor has: a
// device, a disc and an interface.
type attached struct{ plugins.Migrator }

func (a attached) Describe(ctx context.Context, id string) (plugins.GuestUse, error) {
	use, err := a.Migrator.Describe(ctx, id)
	if err != nil {
		return use, err
	}
	use.Files = append(use.Files, plugins.FileUse{Path: "/root/rescue.iso", Drive: "sdc"})
	use.NICs = append(use.NICs, plugins.NICSpec{MAC: "52:54:00:00:00:99", Bridge: "virbr0"})
	return use, api.Errorf(api.CodeConflict, "it has devices that cannot move: hostdev").Do("detach them first")
}

// Admit implements plugins.Migrator for a machine that is too old.
func (attached) Admit(context.Context, plugins.GuestUse) error {
	return api.Errorf(api.CodeConflict, "does not know the machine")
}

// TestEverythingThatKeepsAGuestAtItsMachineIsToldAtOnce, to whoever asks before, and by the
// task that is to move it.
func TestEverythingThatKeepsAGuestAtItsMachineIsToldAtOnce(t *testing.T) {
	t.Parallel()
	from, to := pair(t, func(h *host) { h.change = func(c *agent.Config) { c.Migrator = attached{c.Migrator} } })
	id := from.run(vm("web"))
	here, _ := from.process()
	there, _ := to.process()
	says, err := here.MoveFrom(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	wants := []string{"hostdev", "sdc uses a file outside the pools of node node1", "52:54:00:00:00:99 is on bridge"}
	told := fsm.MigrationRefusal(from.vm("web"), says.Reasons, nil)
	for _, want := range wants {
		if told == nil || len(told.Details) != len(wants) || !strings.Contains(told.Error(), want) {
			t.Errorf("%q is missing in %v", want, told)
		}
	}
	if reasons, err := there.MoveTo(t.Context(), agent.MoveTo{Machine: says.Machine}); err != nil || len(reasons) != 1 || reasons[0].Key != to.name || !strings.Contains(reasons[0].Message, "machine") {
		t.Errorf("the destination says %v, %v", reasons, err)
	}
	if _, err := there.MoveFrom(t.Context(), id); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("a node that does not run it says %v", err)
	}
	to.ask("t1", "web", api.MigrateArgs{})
	from.until("the task has failed", func(v *fsm.View) bool {
		to.leadMoves(v, "t1")
		return fsm.Tasks.Get(v, "t1").State == api.TaskFailed
	})
	failure := fsm.Tasks.Get(from.log.f.Read(), "t1").Error
	for _, want := range append(wants, "--copy-storage") {
		if !strings.Contains(failure.Error(), want) {
			t.Errorf("%q is missing in %v", want, failure)
		}
	}
	from.power("web", api.PowerOff)
	from.untilState(id, api.InstanceStopped)
	if says, err := here.MoveFrom(t.Context(), id); err != nil || len(says.Reasons) > 0 {
		t.Errorf("of a guest that does not run it says %v, %v: the tables tell that", says.Reasons, err)
	}
}

// sometimes is the cluster's secrets, of which some nodes hear later.
type sometimes struct {
	sealed
	heard *atomic.Bool
}

func (s sometimes) Read(ctx context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	if !s.heard.Load() {
		return plugins.SecretValue{}, api.Errorf(api.CodeUnavailable, "no voter answers")
	}
	return s.sealed.Read(ctx, at)
}

// TestAMigrationWaitsForWhatTheDestinationWaitsFor, and says what that is.
func TestAMigrationWaitsForWhatTheDestinationWaitsFor(t *testing.T) {
	t.Parallel()
	var heard atomic.Bool
	from, to := pair(t, func(h *host) {
		h.change = func(c *agent.Config) {
			c.Sealed = sealed{h.log}
			if h.name == "node2" {
				c.Sealed = sometimes{sealed{h.log}, &heard}
			}
		}
	})
	from.putSecret("db.root", "$6$salt$hash")
	from.putSecret("tls", "PRIVATE KEY")
	from.run(secretVM("web"))
	to.ask("t1", "web", api.MigrateArgs{CopyStorage: true})
	from.until("the first try has ended", func(v *fsm.View) bool {
		if fsm.Tasks.Get(v, "t1").Error != nil {
			return true
		}
		to.leadMoves(v, "t1")
		return false
	})
	if task := fsm.Tasks.Get(from.log.f.Read(), "t1"); task.Ended() || !strings.Contains(task.Error.Error(), "is unavailable: ") {
		t.Fatalf("the task is %s: %v", task.State, task.Error)
	}
	heard.Store(true)
	to.arrived("t1", "web", from)
}
