package agent_test

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

// specRecorder keeps the spec that each guest was started with, and the CPUs that it is confined to.
type specRecorder struct {
	*sim.Hypervisor
	specs, shared sync.Map
}

func (r *specRecorder) Start(ctx context.Context, spec plugins.DomainSpec) error {
	r.specs.Store(spec.ID, spec)
	return r.Hypervisor.Start(ctx, spec)
}

func (r *specRecorder) Confine(_ context.Context, id string, shared []int) error {
	r.shared.Store(id, shared)
	return nil
}

func (r *specRecorder) spec(id string) plugins.DomainSpec {
	spec, _ := r.specs.Load(id)
	return spec.(plugins.DomainSpec)
}

func recordSpecs(t *testing.T) (*host, *specRecorder) {
	t.Parallel()
	r := &specRecorder{}
	h := one(t)
	h.log.must(t, fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	h.end()
	h.change = func(c *agent.Config) {
		r.Hypervisor = h.hv
		c.Hypervisor = r
	}
	h.start()
	h.until("the node has reported", func(v *fsm.View) bool { return fsm.Nodes.Get(v, h.name).Resources.AddressBits != 0 })
	return h, r
}

func TestOtherGuestsAreKeptOffDedicatedCPUs(t *testing.T) {
	h, r := recordSpecs(t)
	web := h.run(vm("web"))
	db := vm("db")
	db.CPUs = 1
	db.DedicatedCPUs = true
	got := r.spec(h.run(db)).Dedicated
	if !slices.Equal(got.CPUs, []int{1}) || len(got.SharedCPUs) != 62 {
		t.Fatalf("got %+v", got)
	}
	confinedTo := func(want []int) func(*fsm.View) bool {
		return func(*fsm.View) bool {
			shared, ok := r.shared.Load(web)
			return ok && slices.Equal(shared.([]int), want)
		}
	}
	h.until("web has left the core", confinedTo(got.SharedCPUs))
	h.drop("db")
	h.until("web has all CPUs again", confinedTo(nil))
}

func TestOlderHardwareGetsAddressBitsOnlyIfItNeedsThem(t *testing.T) {
	h, r := recordSpecs(t)
	for name, c := range map[string]struct {
		version, bits int
		most          int64
	}{"new": {0, 46, api.TiB}, "old": {2, 0, 512 * api.GiB}, "large": {1, 42, api.TiB}} {
		v := vm(name)
		v.HardwareVersion = c.version
		v.MemoryMax = c.most
		v.MemoryGrowth = api.GrowthHotplug
		if got := r.spec(h.run(v)); got.CPU.AddressBits != c.bits || got.OneSocket != (c.version != 1) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestUEFIGuestsGetWideAddressesOnlyIfTheyNeedThem(t *testing.T) {
	h, r := recordSpecs(t)
	for name, want := range map[string]int{"small": 40, "large": 42} {
		v := vm(name)
		v.Firmware = "uefi"
		if name == "large" {
			v.MemoryMax = api.TiB
			v.MemoryGrowth = api.GrowthHotplug
		}
		if got := r.spec(h.run(v)).CPU.AddressBits; got != want {
			t.Errorf("%s: %d bits, want %d", name, got, want)
		}
	}
}
