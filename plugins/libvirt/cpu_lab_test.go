//go:build lab

package libvirt_test

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestANewGuestHasOneSocketTheOfferedFeaturesAndNoMemoryDrift(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t)
	defer func() { _ = h.Close() }()
	p, err := h.Probe(t.Context())
	if err != nil || !slices.Contains(p.CPUFeatures, "aes") || !slices.IsSorted(p.CPUFeatures) {
		t.Fatalf("the node offers %q: %v", p.CPUFeatures, err)
	}
	spec := m.spec(t)
	spec.CPUs, spec.CPUsMax, spec.OneSocket, spec.MemoryBytes = 2, api.GuestCPUsMax+1, true, 200_000_000
	spec.CPU = plugins.CPUSpec{Model: api.CPULevel2, Require: append(p.CPUFeatures, "popcnt")} // the level has that one already
	if err := h.Start(t.Context(), spec); api.CodeOf(err) != api.CodeInvalid {
		t.Fatalf("256 vCPUs: %v", err)
	}
	spec.CPUsMax = 3
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "GUEST-READY")
	cpu := ask(t, h, spec.ID, "grep flags /proc/cpuinfo | head -1; echo sockets=$(grep 'physical id' /proc/cpuinfo | sort -u | wc -l)",
		regexp.MustCompile(`sockets=\d`))
	if !strings.Contains(cpu, " aes") || !strings.Contains(cpu, "sockets=1") {
		t.Errorf("with features %q the guest has: %q", p.CPUFeatures, cpu)
	}
	if d := oneDomain(t, h); len(d.Drift)+len(d.Pending) > 0 {
		t.Errorf("drift %q, pending %q", d.Drift, d.Pending)
	}
	spec.SpecRevision, spec.CPUs = spec.SpecRevision+1, 3
	if err := h.(plugins.Updater).Update(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	if d := oneDomain(t, h); len(d.Drift)+len(d.Pending) > 0 {
		t.Errorf("with one more vCPU: drift %q, pending %q", d.Drift, d.Pending)
	}
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
}

func TestAGuestSeesTheChosenModelAlsoAfterARollback(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p, err := h.Probe(t.Context())
	must(err)
	// Emulation has no vendor, and no named model with all of x86-64-v3.
	node := &api.Node{Hypervisor: api.HypervisorInfo{CPUVendor: cmp.Or(p.Info.CPUVendor, cpumodel.Intel)},
		CPUModels: slices.DeleteFunc(slices.Clone(p.CPUModels), func(model string) bool { return model == api.CPULevel3 })}
	model, _ := cpumodel.Choose(&api.VM{}, "", node, nil)
	spec := m.spec(t)
	spec.HardwareVersion = api.HardwareVersionStable
	spec.CPU = plugins.CPUSpec{Model: model, Require: p.CPUFeatures, Probed: true}
	m.blankDisks(t, &spec, "root")
	checkAndStop := func() {
		t.Helper()
		family, _, _ := strings.Cut(model, "-")
		seen := ask(t, h, spec.ID, "grep 'model name' /proc/cpuinfo; echo status=$?", regexp.MustCompile(`status=\d`))
		if d := oneDomain(t, h); model == "" || !strings.Contains(seen, family) || d.CPUModel != model || len(d.Drift)+len(d.Pending) > 0 {
			t.Errorf("with %q the guest sees %q, and the domain is %+v", model, seen, d)
		}
		_, err := h.Stop(t.Context(), spec.ID, 0)
		must(err)
	}
	must(h.Start(t.Context(), spec))
	readUntil(t, h, spec.ID, "GUEST-READY")
	snapshot := plugins.SnapshotSpec{ID: spec.ID, DomainID: spec.ID, Disks: spec.Disks, Memory: true}
	taken, err := h.Snapshot(t.Context(), snapshot)
	must(err)
	checkAndStop()
	snapshot.Machine = taken.Machine
	must(h.RevertSnapshot(t.Context(), snapshot))
	must(h.StartSnapshot(t.Context(), spec, snapshot))
	checkAndStop()
}
