package health_test

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (w *world) webReplica() *api.Replica {
	return fsm.Replicas.Get(w.view(), api.ReplicaName(fsm.Volumes.Get(w.view(), web+"-root").ID, "node2"))
}

func (w *world) reportRedirect(redirect *api.Redirect) {
	i, r := w.webInstance(), w.webReplica()
	w.do(fsm.ReportRedirect.Entry(fsm.RedirectReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch, Replica: r.Name,
		Revision: r.Modified, Redirect: redirect}))
}

func redirectedPromise() promise {
	redirect := func(state string) func(*world) {
		return func(w *world) {
			w.addDiskToWeb()
			w.reportVM(web, state, "")
			w.reportRedirect(&api.Redirect{Node: "node2", Domain: "default.web", Target: "vda", Source: "/p/a", File: "/p/b", Overlay: true})
		}
	}
	merged := func(w *world) {
		if w.webReplica().Redirect.Decision == api.RedirectMerge {
			w.reportRedirect(nil)
			w.reportVM(web, api.InstanceRunning, "")
		}
	}
	return promise{kind: api.KindVM, name: "web", code: api.EventVMWritesRedirected, lossOnly: true, faults: []fault{
		{"running", redirect(api.InstanceRunning), byHand("blockcommit default.web vda --base /p/a", func(w *world) { w.reportRedirect(nil) })},
		{"stopped", redirect(api.InstanceStopped), agreeing("--discard-writes").run("vm adopt-disks web --disk root").then(merged)}}}
}

func driftedPromise() promise {
	resize := func(w *world) {
		w.addDiskToWeb()
		r := w.webReplica()
		w.do(fsm.MeasureReplicas.Entry(fsm.Measurements{Node: r.Node, Epoch: w.epoch(r.Node),
			Volumes: []fsm.Measurement{{Replica: r.Name, Revision: r.Modified, FoundBytes: 2 * api.GiB}}}))
	}
	attach := func(w *world) {
		i := w.webInstance()
		w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
			State: api.InstanceRunning, Drift: []string{"disks: vdb is attached but not configured"}}))
	}
	restarted := func(w *world) { w.reportVM(web, api.InstanceRunning, "") }
	return promise{kind: api.KindVM, name: "web", code: api.EventVMDisksDrifted, lossOnly: true, faults: []fault{
		{"resized", resize, run("vm disk resize web root --size 2048MiB")},
		{"attached", attach, agreeing("virsh detach-disk").run("vm restart web").then(restarted)}}}
}
