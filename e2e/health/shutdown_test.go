package health_test

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func notStoppedPromise() promise {
	ignored := func(state string) func(*world) {
		return func(w *world) {
			w.reportVM(web, state, "")
			w.do(fsm.PowerVM.Entry(fsm.VMPower{Tenant: api.DefaultTenant, Name: "web", Power: api.PowerOff}))
		}
	}
	ended := func(w *world) {
		w.reportVM(web, api.InstanceStopped, "")
		w.call("root", http.MethodPost, "/v1/vms/web/start", "")
		w.reportVM(web, api.InstanceRunning, "")
	}
	return promise{kind: api.KindVM, name: "web", code: api.EventVMNotStopped, lossOnly: true, faults: []fault{
		{"running", ignored(api.InstanceRunning), agreeing("from inside").run("vm stop web --force").then(ended)},
		{"paused", ignored(api.InstancePaused), agreeing("force stop").run("vm stop web --force").then(ended)}}}
}
