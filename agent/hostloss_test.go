package agent_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

// writesUntilItDies has the agent end at each of the contacts, in one life after the other,
// and the guest write whenever nobody looks after it. It returns what the guest wrote last.
func (h *host) writesUntilItDies(id string, contacts ...int) (last string) {
	h.t.Helper()
	for life, n := range contacts {
		if life > 0 && n == 1 {
			continue
		}
		h.dieMoving(n)
		h.open()
		if text := fmt.Sprint("written after life ", life); h.writes(id, text) {
			last = text
		}
		_ = h.hv.Close()
	}
	return last
}

// holds is what the disk of the VM web holds in the pool that its row names.
func (h *host) holds() string {
	h.t.Helper()
	text, err := sim.ReadVolume(h.diskIn(h.volume("web-root").Pool).Path)
	if err != nil {
		h.t.Fatal(err)
	}
	return text
}

// whenComplete does something once the agent is told that a copy is complete.
type whenComplete struct {
	plugins.Disks
	do func()
}

func (d whenComplete) DiskCopy(ctx context.Context, id string, from, to plugins.Source) (plugins.DiskCopy, error) {
	c, err := d.Disks.DiskCopy(ctx, id, from, to)
	if c.Complete {
		d.do()
	}
	return c, err
}

// TestAGuestWaitsForTheAnswerWhereItsDiskLies, and does not begin to wait while there can be none.
func TestAGuestWaitsForTheAnswerWhereItsDiskLies(t *testing.T) {
	t.Parallel()
	var once sync.Once
	h := one(t, func(h *host) {
		h.change = func(c *agent.Config) {
			c.Disks = whenComplete{c.Disks, func() { once.Do(func() { h.log.broken.Store(true) }) }}
		}
	})
	h.addPool("fast")
	id := h.run(vm("web"))
	silent := func(e fsm.Entry) (bool, error) {
		if e.Op == fsm.MoveVolume.Op() {
			return false, api.Errorf(api.CodeUnknown, "the question was lost")
		}
		return true, nil
	}
	h.log.twist.Store(&silent)
	h.move("t1", "web-root", "fast")
	h.dispatch("t1")
	h.until("the copy is complete", func(*fsm.View) bool { return strings.Contains(h.recordOf(id), `"equal"`) })
	if !h.writes(id, "without a majority") {
		t.Error("the guest stands still, and nobody could say for how long")
	}
	h.log.broken.Store(false)
	h.until("the guest waits", func(*fsm.View) bool { return h.hv.Stands(id) })
	h.log.twist.Store(nil)
	if task := h.leadTask("t1"); task.State != api.TaskDone {
		t.Fatalf("the task is %+v", task)
	}
	h.wantMoved("web-root", "fast")
	if h.hv.Stands(id) || h.read("web-root") != "without a majority" {
		t.Errorf("the guest stands still: %v; its disk holds %q", h.hv.Stands(id), h.read("web-root"))
	}
}
