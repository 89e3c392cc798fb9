package health_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func loseLocks(state string) func(*world) {
	return func(w *world) {
		i := w.webInstance()
		w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
			State: state, LocksLost: true}))
	}
}

func forceRestart() remedy {
	return agreeing("Only a restart").run("vm restart web --force").then(func(w *world) { w.reportVM(web, api.InstanceRunning, "") })
}

func lostLocksPromise() promise {
	return promise{kind: api.KindVM, name: "web", code: api.EventVMLocksLost, lossOnly: true, faults: []fault{
		{"paused at a write", loseLocks(api.InstancePaused), forceRestart()},
		{"idle", loseLocks(api.InstanceRunning), forceRestart()}}}
}

func TestAVMWithoutLocksHasOneAlertAndOneAdvice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	loseLocks(api.InstancePaused)(w)
	w.settle()
	if got := w.summariesOf(api.EventVMDown); len(got) > 0 {
		t.Errorf("a second alert says %q", got)
	}
	forceRestart().follow(w, promise{kind: api.KindVM, name: "web", code: api.EventVMDown})
}
