//go:build lab

package libvirt_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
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
