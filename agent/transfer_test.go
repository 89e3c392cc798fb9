package agent_test

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// laden makes the VM web, with a TPM and a snapshot of its local disks, and that power.
func (h *host) laden(power string) (id string) {
	h.t.Helper()
	web := twoDisks("web")
	web.TPM = true
	id = h.run(web)
	h.write("web-data", "then")
	h.task("keep", api.TaskSnapshot, "web", `{"name":"one"}`)
	h.untilTask("keep", api.TaskDone)
	h.write("web-data", "now")
	if power == api.PowerOff {
		h.power("web", power)
		h.untilState(id, api.InstanceStopped)
	}
	return id
}

// hasAllOf waits until task t1 has brought what laden made, and nothing of it is left.
func (h *host) hasAllOf(id string, from *host) {
	h.t.Helper()
	h.until("all of it is on "+h.name+" only", func(v *fsm.View) bool {
		h.leadMoves(v, "t1")
		here, _ := h.domain(id)
		_, left := from.domain(id)
		return fsm.Tasks.Get(v, "t1").State == api.TaskDone && here.Stores && !left && len(copiesOn(v, from.name)) == 0
	})
	if got := h.read("web-data"); !h.vm("web").On() && got != "now" {
		h.t.Errorf("the disk has %q", got)
	}
	h.task("back", api.TaskSnapshotRevert, "web", `{"name":"one"}`)
	h.untilTask("back", api.TaskDone)
	if got := h.read("web-data"); got != "then" {
		h.t.Errorf("the snapshot has %q", got)
	}
}

// hookedTransfers does each call through a function.
type hookedTransfers struct {
	plugins.Transfers
	through func(ctx context.Context, call func() error) error
}

func (s hookedTransfers) SendVolume(ctx context.Context, pool plugins.PoolSpec, t plugins.Transfer, w io.Writer) error {
	return s.through(ctx, func() error { return s.Transfers.SendVolume(ctx, pool, t, w) })
}

func (s hookedTransfers) ReceiveVolume(ctx context.Context, pool plugins.PoolSpec, id string, r io.Reader) error {
	return s.through(ctx, func() error { return s.Transfers.ReceiveVolume(ctx, pool, id, r) })
}

type fusedHostStates struct {
	plugins.HostStates
	fuse *fuse
}

func (s fusedHostStates) ReceiveHostState(ctx context.Context, spec plugins.DomainSpec, r io.Reader) error {
	return try(s.fuse, func() error { return s.HostStates.ReceiveHostState(ctx, spec, r) })
}

// receivingThrough is a change of the second host of a pair.
func receivingThrough(through func(context.Context, func() error) error) func(*host) {
	return func(h *host) {
		if h.name == "node2" {
			h.change = func(c *agent.Config) { c.Transfers[api.PoolDir] = hookedTransfers{h.storage, through} }
		}
	}
}

func TestATransferThatEndsEarlyLeavesTheVMWhereItWas(t *testing.T) {
	t.Parallel()
	for _, end := range []string{api.TaskFailed, api.TaskCancelled} {
		var from, to *host
		from, to = pair(t, receivingThrough(func(ctx context.Context, _ func() error) error {
			if end == api.TaskCancelled {
				_, _ = from.log.apply(fsm.CancelTask.Entry(fsm.TaskName{Name: "t1"}))
				<-ctx.Done()
			}
			return api.Errorf(api.CodeInvalid, "its header is damaged")
		}))
		id := from.laden(api.PowerOff)
		to.ask("t1", "web", api.MigrateArgs{CopyStorage: true})
		from.until("the task has ended and nothing is left", func(v *fsm.View) bool {
			to.leadMoves(v, "t1")
			return fsm.Tasks.Get(v, "t1").Ended() && len(copiesOn(v, to.name)) == 0
		})
		if task := fsm.Tasks.Get(from.log.f.Read(), "t1"); task.State != end || end == api.TaskFailed && !strings.Contains(task.Error.Message, "damaged") {
			t.Errorf("got %s: %v, want %s with the destination's reason", task.State, task.Error, end)
		}
		from.power("web", api.PowerOn)
		from.untilState(id, api.InstanceRunning)
		if owner, got := from.instance(id).Owner, from.read("web-data"); owner != from.name || got != "now" {
			t.Errorf("it is on %s, and its disk has %q", owner, got)
		}
	}
}

func TestAVMThatIsStartedWhileItIsCopiedStartsAtItsDestination(t *testing.T) {
	t.Parallel()
	var from, to *host
	from, to = pair(t, receivingThrough(func(_ context.Context, call func() error) error {
		_, _ = from.log.apply(fsm.PowerVM.Entry(fsm.VMPower{Tenant: api.DefaultTenant, Name: "web", Power: api.PowerOn}))
		return call()
	}))
	from.laden(api.PowerOff)
	to.ask("t1", "web", api.MigrateArgs{CopyStorage: true, BandwidthBytesMax: api.MiB})
	to.arrived("t1", "web", from)
	if got := to.read("web-data"); got != "now" {
		t.Errorf("the disk has %q", got)
	}
}

// dyingStorage ends its agent instead of deleting a volume.
type dyingStorage struct {
	plugins.Storage
	host *host
}

func (s dyingStorage) DeleteVolume(context.Context, plugins.PoolSpec, string) error {
	s.host.cancel()
	return context.Canceled
}

func missedHandOver(t *testing.T, late bool) {
	t.Parallel()
	from, to := pair(t, func(h *host) {
		h.change = func(c *agent.Config) { c.Storage[api.PoolDir] = dyingStorage{h.storage, h} }
	})
	web, db := from.run(vm("web")), from.run(vm("db"))
	var old bytes.Buffer
	if _, err := from.log.f.Snapshot().WriteTo(&old); err != nil {
		t.Fatal(err)
	}
	dies := func(e fsm.Entry) (bool, error) {
		if e.Op == fsm.CommitMigration.Op() && !late {
			from.cancel()
		}
		return true, nil
	}
	from.log.twist.Store(&dies)
	to.ask("t1", "web", api.MigrateArgs{CopyStorage: true})
	to.until("the guest runs at its destination", func(v *fsm.View) bool {
		to.leadMoves(v, "t1")
		d, _ := to.domain(web)
		return d.State == api.InstanceRunning
	})
	<-from.ended
	from.log = &log{f: fsm.New()}
	from.log.broken.Store(true)
	if err := from.log.f.Restore(&old); err != nil {
		t.Fatal(err)
	}
	from.launch()
	for range 3 { // as long as it takes to start another guest, some times
		if _, err := from.hv.Stop(t.Context(), db, 0); err != nil {
			t.Fatal(err)
		}
		from.untilGuest(db, api.InstanceRunning)
	}
	if d, _ := from.domain(web); d.State == api.InstanceRunning {
		t.Error("the VM runs twice")
	}
	if err := from.agent.AskPower(t.Context(), api.DefaultTenant, "web", api.PowerOn, false); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a start on that machine: got %v, want CodeConflict", err)
	}
}
