package control_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestATaskLeavesAnUnmanagedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.register(1, 1)
		c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
		c.join(2, "", false)
		c.register(2, 1)
		name := c.imageFromURL("debian").Name
		c.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: name, Node: "node2", Epoch: 1}))
		c.do(fsm.NoteAbsence.Entry(fsm.NodeAbsence{Node: "node2", Epoch: 1, Absence: &api.Absence{Unmanaged: true}}))
		l := lead(t, c, newControl(t, c, nil), 2)
		defer l.stop()
		l.pass(3*time.Second, 2)
		if node := c.node(2); !node.Unmanaged() {
			t.Fatalf("node2 is %+v", node)
		}
		if task := c.task(name); task.State != api.TaskRunning || task.Node != "node1" {
			t.Errorf("got %+v", task)
		}
	})
}
