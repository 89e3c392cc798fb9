package agent_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// olderCPU is a host that lacks one model.
type olderCPU struct {
	plugins.Hypervisor
	lacks string
}

func (o olderCPU) Probe(ctx context.Context) (plugins.Probe, error) {
	p, err := o.Hypervisor.Probe(ctx)
	p.CPUModels = slices.DeleteFunc(p.CPUModels, func(model string) bool { return model == o.lacks })
	return p, err
}

func TestAVMKeepsItsCPUModelThroughAFailoverToAnOlderHost(t *testing.T) {
	t.Parallel()
	const newest, older = "Skylake-Server-noTSX-IBRS", "Haswell-noTSX"
	a, b := pair(t, func(h *host) { h.timings.Measure = 20 * time.Millisecond })
	a.log.must(t, fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	a.until("the vendor is known", func(v *fsm.View) bool { return fsm.Nodes.Get(v, a.name).Hypervisor.CPUVendor != "" })
	web := vm("web")
	web.Disks = nil
	id := a.run(web)
	runsWith := func(model string) {
		t.Helper()
		a.untilState(id, api.InstanceRunning)
		if i := a.instance(id); i.CPUModel != model || i.KeptHardware().CPUModel != newest || a.vm("web").CPUModel != "" {
			t.Fatalf("it runs with %s and keeps %+v, want %s", i.CPUModel, i.Hardware, model)
		}
	}
	runsWith(newest)
	b.end()
	b.change = func(c *agent.Config) { c.Hypervisor = olderCPU{c.Hypervisor, newest} }
	b.start()
	b.until("it is older", func(v *fsm.View) bool { return !slices.Contains(fsm.Nodes.Get(v, b.name).CPUModels, newest) })
	a.losesTo(b)
	runsWith(older)
	b.losesTo(a)
	runsWith(newest)
}
