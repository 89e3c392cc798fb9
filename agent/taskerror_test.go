package agent_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

type failingSnapshots struct {
	plugins.Snapshotter
	err error
}

func (f failingSnapshots) Snapshot(context.Context, plugins.SnapshotSpec) (plugins.SnapshotTaken, error) {
	return plugins.SnapshotTaken{}, fmt.Errorf("write a file: %w", f.err)
}

func TestAnUnexpectedErrorOfATaskSaysWhereToLook(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]string{syscall.ENOSPC: "debvisor node info node1", syscall.EIO: "debvisor node log node1"} {
		h := one(t, func(h *host) { h.change = func(c *agent.Config) { c.Snapshots = failingSnapshots{h.hv, cause} } })
		h.run(vm("web"))
		h.task("take", api.TaskSnapshot, "web", `{"name":"one"}`)
		h.untilTask("take", api.TaskFailed)
		if got := fsm.Tasks.Get(h.log.f.Read(), "take").Error; !strings.Contains(got.Next, want) {
			t.Errorf("after %v, the error is %v", cause, got)
		}
	}
}
