package health_test

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func importPromises() []promise {
	meta := api.Meta{Tenant: api.DefaultTenant, Name: "moved", ID: "00000077-0000-4000-8000-000000000000"}
	abandoned := func(kind string, in fsm.ImportBegin) promise {
		in.ImportTransfer = fsm.ImportTransfer{Fingerprint: "source", Via: "node1", Target: "node2"}
		abort := byHand("delete the incomplete "+kind, func(w *world) { w.cli(kind, "delete", meta.Name) })
		return promise{kind: kind, name: meta.Name, code: api.EventImportIncomplete, lossOnly: true,
			faults: []fault{{"its client has gone", func(w *world) { w.do(fsm.BeginImport.Entry(in)) }, abort}}}
	}
	return []promise{
		abandoned(api.KindVolume, fsm.ImportBegin{Volume: &api.Volume{Meta: meta, Pool: fsm.DefaultPool, SizeBytes: api.MiB}}),
		abandoned(api.KindVM, fsm.ImportBegin{VM: &api.VM{Meta: meta, Power: api.PowerOff, CPUs: 1, MemoryBytes: api.MemoryMin,
			Disks: []api.Disk{{Name: "root", SizeBytes: api.MiB}}}}),
	}
}
