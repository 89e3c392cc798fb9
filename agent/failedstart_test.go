package agent_test

import (
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAFailedStartKeepsItsReasonAndCountsOnce(t *testing.T) {
	t.Parallel()
	h := one(t)
	cause := errors.New("Permission denied")
	h.hv.FailStarts(cause, 300*time.Millisecond)
	var untrue atomic.Pointer[fsm.InstanceReport]
	watch := func(e fsm.Entry) (bool, error) {
		var r fsm.InstanceReport
		if e.Op != fsm.ReportInstance.Op() || json.Unmarshal(e.Body, &r) != nil || r.State == api.InstanceStarting {
			return true, nil
		}
		if r.State != api.InstanceFailed || !strings.Contains(r.Reason, cause.Error()) {
			untrue.CompareAndSwap(nil, &r)
		}
		return true, nil
	}
	h.log.twist.Store(&watch)
	v := vm("web")
	v.Restart = &api.Restart{Attempts: 1}
	id := h.create(v)
	h.until("it is given up", func(*fsm.View) bool { return h.instance(id).GivenUp != nil || untrue.Load() != nil })
	if r := untrue.Load(); r != nil {
		t.Fatalf("a VM that never ran was reported as %s: %s", r.State, r.Reason)
	}

	h.hv.FailStarts(nil, 0)
	h.power("web", api.PowerOn)
	h.untilState(id, api.InstanceRunning)
	if i := h.instance(id); i.Restarts != 0 || i.Reason != "" {
		t.Errorf("its first run counts as restart %d: %s", i.Restarts, i.Reason)
	}
}

func TestAFailedStartDuringARestartIsNoCrash(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	h.hv.FailStarts(errors.New("Permission denied"), 300*time.Millisecond)
	h.task("again", api.TaskRestart, "web", `{"force":true}`)
	h.until("a start has failed", func(*fsm.View) bool { return h.instance(id).State == api.InstanceFailed })
	h.hv.FailStarts(nil, 0)
	h.untilState(id, api.InstanceRunning)
	if i := h.instance(id); i.Restarts != 0 {
		t.Errorf("the failed start counts as a crash: %+v", i)
	}
}
