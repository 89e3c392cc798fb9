//go:build e2e

package agent_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestAnAdoptionDiesAtAnyPoint: until the entry the domain is untouched, after
// it the VM is adopted, and the task that was given back leads there.
func TestAnAdoptionDiesAtAnyPoint(t *testing.T) {
	t.Parallel()
	points := 24 // contacts of the whole script, and some more
	if testing.Short() {
		points = 12
	}
	for n := 1; n <= points; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			h := one(t)
			h.foreign("mail", api.InstanceRunning)
			h.end()
			h.wireAdoption(int64(n))
			before := h.epoch()
			h.launch()
			h.until("the node is registered, or dead", func(*fsm.View) bool { return h.dead() || h.epoch() > before })
			h.askToAdopt("take", adoptMail)
			if _, err := h.log.apply(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "take", Node: h.name, Epoch: h.epoch()})); err != nil {
				t.Fatal(err)
			}
			select {
			case <-h.ended:
			case <-time.After(time.Second): // there were fewer contacts than that
			}
			h.change = nil
			h.cancel()
			<-h.ended
			h.open()
			_, marked := h.domain(foreignID)
			if known := h.instance(foreignID) != nil; marked && !known {
				t.Fatal("the domain was touched before the cluster knew of it")
			}
			_ = h.hv.Close()
			h.start()
			h.until("it is adopted", func(v *fsm.View) bool {
				node, task := fsm.Nodes.Get(v, h.name), fsm.Tasks.Get(v, "take")
				report := fsm.TaskReport{Name: "take", Node: task.Node, Epoch: task.Epoch, Attempt: task.Attempt}
				switch {
				case task.State == api.TaskRunning && task.Epoch != node.Epoch:
					_, _ = h.log.apply(fsm.ReleaseTask.Entry(report))
				case task.State == api.TaskPending:
					_, _ = h.log.apply(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "take", Node: h.name, Epoch: node.Epoch, Attempt: task.Attempt}))
				}
				return h.adopted(v)
			})
			h.checkAdopted()
		})
	}
}
