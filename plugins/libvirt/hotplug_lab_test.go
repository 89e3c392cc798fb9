//go:build lab

package libvirt_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// A guest gets more memory than it was started with, as modules, up to the
// maximum that was declared; it gives memory back to its balloon, and takes it
// from there before a module is plugged in.
func TestMemoryIsPluggedIntoARunningGuest(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	spec.MemoryBytes, spec.MemoryMaxBytes, spec.MemoryHotplug, spec.CPUsMax = 256*api.MiB, 640*api.MiB, true, 2
	spec.Boot.Args += " memhp_default_state=online"
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "GUEST-READY")
	kept := 256 - memoryOf(t, h, spec.ID) // by the guest's kernel
	for _, mib := range []int{384, 300, 450, 640} {
		before := spec.MemoryBytes
		spec.MemoryBytes = int64(mib) * api.MiB
		if spec.MemoryBytes < before { // it gives back at its own pace
			given(t, h, &spec)
			awaitMemory(t, h, spec.ID, mib-kept)
		}
		if d := given(t, h, &spec); len(d.Pending) > 0 || len(d.Drift) > 0 {
			t.Errorf("%d MiB: got pending %q, drift %q, want neither", mib, d.Pending, d.Drift)
		}
		awaitMemory(t, h, spec.ID, mib-kept)
	}
	for _, step := range []struct{ cpus, online int }{{2, 2}} {
		spec.CPUs = step.cpus
		if d := given(t, h, &spec); len(d.Pending) > 0 || len(d.Drift) > 0 {
			t.Errorf("%d CPUs: got pending %q, drift %q", step.cpus, d.Pending, d.Drift)
		}
		ask(t, h, spec.ID, "for c in /sys/devices/system/cpu/cpu*/online; do echo 1 >$c; done 2>/dev/null; echo processors $(grep -c ^processor /proc/cpuinfo)",
			regexp.MustCompile(fmt.Sprintf(`processors %d\b`, step.online)))
	}
	beyond := spec
	beyond.MemoryBytes, beyond.MemoryMaxBytes = 768*api.MiB, 768*api.MiB
	if d := given(t, h, &beyond); len(d.Pending) != 2 || !strings.HasPrefix(d.Pending[0], "memory_bytes: 768 MiB, the guest has 640 MiB") {
		t.Errorf("more than the declared maximum: got pending %q", d.Pending)
	}
	spec.SpecRevision = beyond.SpecRevision
	if d := given(t, h, &spec); len(d.Pending) > 0 {
		t.Errorf("the maximum as it was: got pending %q", d.Pending)
	}
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	if err := h.Start(t.Context(), spec); err != nil { // with all of it, and no module
		t.Fatal(err)
	}
	booted(t, h, spec.ID, 2)
	if got := memoryOf(t, h, spec.ID); got < 640-kept-64 {
		t.Errorf("after the next start the guest has %d MiB", got)
	}
	if d := given(t, h, &spec); len(d.Pending) > 0 || len(d.Drift) > 0 {
		t.Errorf("after the next start: got pending %q, drift %q", d.Pending, d.Drift)
	}
}

// A guest is asked for a CPU, and its kernel lets go of it. What QEMU without KVM
// makes of that is seen to do no harm: at worst the edit waits.
func TestAGuestIsAskedForItsCPUs(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	h.UnplugAll()
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	spec.CPUs, spec.CPUsMax = 2, 3
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "GUEST-READY")
	spec.CPUs, spec.SpecRevision = 1, spec.SpecRevision+1
	if err := h.Update(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	ask(t, h, spec.ID, "echo processors $(grep -c ^processor /proc/cpuinfo)", regexp.MustCompile(`processors 1\b`))
	all, err := h.Domains(t.Context())
	if err != nil || len(all) != 1 || all[0].SpecRevision != spec.SpecRevision || len(all[0].Drift) > 0 || len(all[0].Pending) > 1 {
		t.Errorf("got %+v, %v; want the edit recorded, without drift", all, err)
	}
	if len(all[0].Pending) == 1 && (!strings.HasPrefix(all[0].Pending[0], "cpus: reducing to 1 failed") || !all[0].Unsettled) {
		t.Errorf("what waits is %q, unsettled %v; want the CPU, to be tried again", all[0].Pending, all[0].Unsettled)
	}
}
