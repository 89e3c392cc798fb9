package libvirt_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// Procedures of the test VM.
const (
	procTrialCreate  = 10
	procTrialVCPUs   = 20
	procTrialDestroy = 234
)

// kvmDaemon can run the test VM, and has one left over from an earlier agent.
func kvmDaemon(t *testing.T) *fakeDaemon {
	d := newFakeDaemon(t)
	domain := append(xdrString(nil, "probe"), xdrInts(0, 0, 0, 0, 1)...)
	d.replies[procDomainCapabilities] = xdrString(nil, capabilities)
	d.replies[procHostCapabilities] = xdrString(nil, hostCapabilities)
	d.replies[procCompareCPU] = xdrInts(0)
	d.replies[procVersion] = xdrInts(0, 7_002_000)
	d.replies[procLibVersion] = xdrInts(0, 9_000_000)
	d.replies[procNodeInfo] = append(make([]byte, 32*4), xdrInts(0, 1<<20, 4, 2000, 1, 1, 4, 1)...)
	d.replies[procDomainLookup] = domain
	d.replies[procTrialCreate] = domain
	d.replies[procTrialDestroy] = nil
	d.replies[procDomainState] = xdrInts(1, 1)
	d.setVCPUTime(time.Second)
	return d
}

func (d *fakeDaemon) setVCPUTime(used time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.replies[procTrialVCPUs] = xdrInts(1, 0, 1, 0, uint32(used), 0, 0)
}

func (d *fakeDaemon) withAccel(t *testing.T, state, accel string, offer error) *libvirt.Hypervisor {
	t.Helper()
	h, err := libvirt.Open(libvirt.Config{Socket: d.socket, ClusterID: "cluster", StateDir: state, Accel: accel})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	h.OfferKVM(func() error { return offer })
	return h
}

func wantDomainType(t *testing.T, h *libvirt.Hypervisor, want string) {
	t.Helper()
	if got, err := h.DomainType(t.Context()); got != want {
		t.Fatalf("a VM would have the type %q (%v), want %q", got, err, want)
	}
}

func TestStartsWaitForOneKVMTrial(t *testing.T) {
	t.Parallel()
	d := kvmDaemon(t)
	d.setVCPUTime(0)
	h := d.withAccel(t, t.TempDir(), libvirt.AccelAuto, nil)
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for range 3 {
		p, err := h.Probe(t.Context())
		if err != nil || !p.Info.Healthy || p.Info.Acceleration != "kvm" || p.Info.Reason == "" || p.Capacity.MemoryBytes == 0 {
			t.Fatalf("during the trial the node reports %+v, %v", p, err)
		}
		if got, err := h.DomainType(expired); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a start that cannot wait gets %q, %v", got, err)
		}
	}
	d.setVCPUTime(time.Second)
	wantDomainType(t, h, "kvm")
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.calls[procTrialCreate] != 1 || d.calls[procTrialDestroy] != 2 {
		t.Errorf("created %d test VMs and destroyed %d; want one, and the leftover too", d.calls[procTrialCreate], d.calls[procTrialDestroy])
	}
}

func TestAnInterruptedKVMTrialDecidesNothing(t *testing.T) {
	t.Parallel()
	d := kvmDaemon(t)
	delete(d.replies, procTrialVCPUs) // the daemon drops the connection
	h := d.withAccel(t, t.TempDir(), libvirt.AccelAuto, nil)
	wantDomainType(t, h, "")
	d.setVCPUTime(time.Second)
	wantDomainType(t, h, "kvm")
}

func TestAFailedKVMTrialAllowsEmulationOnlyWithAuto(t *testing.T) {
	t.Parallel()
	d := kvmDaemon(t)
	d.refuses = map[uint32][]byte{procTrialCreate: xdrError(1, "failed to initialize kvm")}
	wantDomainType(t, d.withAccel(t, t.TempDir(), libvirt.AccelAuto, nil), "qemu")
	wantDomainType(t, d.withAccel(t, t.TempDir(), libvirt.AccelKVM, nil), "")
}

func TestANodeThatLostKVMDoesNotEmulate(t *testing.T) {
	t.Parallel()
	d := kvmDaemon(t)
	state := t.TempDir()
	missing := errors.New("no module")
	wantDomainType(t, d.withAccel(t, state, libvirt.AccelAuto, missing), "qemu")
	wantDomainType(t, d.withAccel(t, state, libvirt.AccelAuto, nil), "kvm")

	h := d.withAccel(t, state, libvirt.AccelAuto, missing)
	if got, err := h.DomainType(t.Context()); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("a VM would have the type %q, %v", got, err)
	}
	if p, err := h.Probe(t.Context()); err != nil || p.Info.Healthy || p.Info.Reason == "" {
		t.Errorf("the node reports %+v, %v", p.Info, err)
	}
	wantDomainType(t, d.withAccel(t, state, libvirt.AccelTCG, missing), "qemu")

	h.OfferKVM(func() error { return nil })
	h.DoubtKVM("the module is back", time.Unix(1, 0))
	wantDomainType(t, h, "kvm")
}
