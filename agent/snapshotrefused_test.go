package agent_test

import (
	"context"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// TestARevertThatTheClusterRefusesChangesNoDisk: no node has room for the VM any more, since
// the revert was asked for. The guest goes on.
func TestARevertThatTheClusterRefusesChangesNoDisk(t *testing.T) {
	t.Parallel()
	h := one(t)
	large := twoDisks("web")
	large.CPUs = 8
	id := h.run(large)
	h.write("web-root", "old")
	h.task("t1", api.TaskSnapshot, "web", `{"name":"one"}`)
	h.untilTask("t1", api.TaskDone)
	h.write("web-root", "new")
	h.edit("web", func(v *api.VM) { v.CPUs = 1 })
	started := h.instance(id).StartedAt
	h.log.must(t, fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t2", Verb: api.TaskSnapshotRevert, Kind: api.KindVM, Object: "default/web", Args: []byte(`{"name":"one"}`)}))
	config := *fsm.Configs.Get(h.log.f.Read(), api.ConfigName)
	config.CPUOvercommit = 0.1 // of the 64 that the node has: it has room for 6
	put(h, fsm.Configs.Put, config)
	h.dispatch("t2")
	h.until("the task was given back", func(v *fsm.View) bool {
		task := fsm.Tasks.Get(v, "t2")
		return task.Error != nil && task.Error.Field == "cpus"
	})
	if got := h.read("web-root"); got != "new" {
		t.Errorf("the disk holds %q", got)
	}
	if i := h.instance(id); i.State != api.InstanceRunning || !i.StartedAt.Equal(started) {
		t.Errorf("the guest is %+v", i)
	}
}

func TestAGuestKeepsRunningIfADiskLacksTheSnapshot(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(twoDisks("web"))
	h.task("t1", api.TaskSnapshot, "web", `{"name":"one"}`)
	h.untilTask("t1", api.TaskDone)
	disk := plugins.DiskSpec{Name: "data", Source: plugins.Source{Path: h.file("web-data"), Format: api.FormatQCOW2}}
	if err := h.hv.PruneSnapshots(t.Context(), []plugins.DiskSpec{disk}, nil); err != nil {
		t.Fatal(err)
	}
	started := h.instance(id).StartedAt
	h.task("t2", api.TaskSnapshotRevert, "web", `{"name":"one"}`)
	h.untilTask("t2", api.TaskFailed)
	domains, err := h.hv.Domains(t.Context())
	if err != nil || len(domains) != 1 || domains[0].State != api.InstanceRunning || !domains[0].StartedAt.Equal(started) {
		t.Errorf("got %+v, %v; want the guest that started at %v", domains, err, started)
	}
}

type unloadableMemory struct{ plugins.Snapshotter }

func (unloadableMemory) StartSnapshot(context.Context, plugins.DomainSpec, plugins.SnapshotSpec) error {
	return api.Errorf(api.CodeUnavailable, "cannot access storage file")
}

func TestAVMBootsAtOnceIfItsMemoryCannotBeLoaded(t *testing.T) {
	t.Parallel()
	h := one(t, func(h *host) {
		h.change = func(c *agent.Config) { c.Snapshots = unloadableMemory{c.Snapshots} }
	})
	id := h.run(twoDisks("web"))
	h.write("web-root", "old")
	h.task("t1", api.TaskSnapshot, "web", `{"name":"one","memory":true}`)
	h.untilTask("t1", api.TaskDone)
	h.write("web-root", "new")
	started := h.instance(id).StartedAt
	h.task("t2", api.TaskSnapshotRevert, "web", `{"name":"one"}`)
	h.untilTask("t2", api.TaskFailed) // nothing dispatches a second attempt
	h.until("the VM has booted", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceRunning && i.StartedAt.After(started)
	})
	if got := h.read("web-root"); got != "old" {
		t.Errorf("the disk holds %q", got)
	}
}
