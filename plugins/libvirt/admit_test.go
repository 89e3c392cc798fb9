package libvirt_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// Procedures and an error of a daemon that is asked what it can execute.
const (
	procVersion            = 4
	procNodeInfo           = 6
	procHostCapabilities   = 7
	procLibVersion         = 157
	procDomainCapabilities = 342
	procCompareCPU         = 393
	errInvalidArgument     = 8
)

const capabilities = `<domainCapabilities><path>/usr/bin/qemu-system-x86_64</path><domain>qemu</domain><machine>pc-q35-7.2</machine><arch>x86_64</arch>
<cpu><mode name='host-passthrough' supported='no'/><mode name='host-model' supported='yes'><model fallback='forbid'>EPYC-Rome</model><vendor>AMD</vendor></mode>
<mode name='custom' supported='yes'><model usable='yes'>EPYC</model><model usable='no'>Skylake-Client</model></mode></cpu></domainCapabilities>`

const hostCapabilities = `<capabilities><guest><arch name='aarch64'><machine>virt</machine></arch></guest>
<guest><arch name='x86_64'><machine canonical='pc-q35-7.2'>q35</machine><machine>pc-q35-7.2</machine></arch></guest></capabilities>`

// TestAMachineAdmitsGuestsWhoseMachineItKnows: QEMU of an older version would refuse the guest
// only when its disks are being copied.
func TestAMachineAdmitsGuestsWhoseMachineItKnows(t *testing.T) {
	t.Parallel()
	d := newFakeDaemon(t)
	d.replies[procDomainCapabilities] = xdrString(nil, capabilities)
	d.replies[procHostCapabilities] = xdrString(nil, hostCapabilities)
	d.replies[procCompareCPU] = xdrInts(0)
	h, err := libvirt.Open(libvirt.Config{Socket: d.socket, ClusterID: uuid.NewString(), StateDir: t.TempDir(), Accel: libvirt.AccelTCG})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	d.replies[procVersion], d.replies[procLibVersion] = xdrInts(0, 7_002_000), xdrInts(0, 9_000_000)
	d.replies[procNodeInfo] = append(make([]byte, 32*4), xdrInts(0, 1<<20, 4, 2000, 1, 1, 4, 1)...)
	if probe, err := h.Probe(t.Context()); err != nil || probe.Info.CPUModel != "EPYC-Rome" || !slices.Contains(probe.CPUModels, "EPYC") {
		t.Errorf("its CPU is %q, and guests can have %q, %v", probe.Info.CPUModel, probe.CPUModels, err)
	}
	if probe, err := h.Probe(t.Context()); err != nil || !slices.Equal(probe.MachineTypes, []string{"pc-q35-7.2", "q35"}) {
		t.Errorf("its machine types are %q, %v", probe.MachineTypes, err)
	}
	use := plugins.GuestUse{Machine: "pc-q35-10.0"}
	if err := h.Admit(t.Context(), use); err != nil {
		t.Errorf("a machine that it knows: %v", err)
	}
	d.mu.Lock()
	d.refuses = map[uint32][]byte{procDomainCapabilities: xdrError(errInvalidArgument, "the machine 'pc-q35-10.0' is not supported by emulator")}
	d.mu.Unlock()
	if err := h.Admit(t.Context(), use); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "pc-q35-10.0") {
		t.Errorf("a machine that it does not know: %v", err)
	}
}

// TestAGuestTellsEverythingThatTiesItToItsMachine, and what else it uses.
func TestAGuestTellsEverythingThatTiesItToItsMachine(t *testing.T) {
	t.Parallel()
	spec := fullSpec()
	text, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	d := newFakeDaemon(t)
	id := uuid.MustParse(spec.ID)
	d.replies[procDomainLookup] = append(append(xdrString(nil, "guest"), id[:]...), xdrInts(1)...)
	d.replies[procDomainState] = xdrInts(1, 1) // running, booted
	d.replies[procDomainXML] = xdrString(nil, text)
	h, err := libvirt.Open(libvirt.Config{Socket: d.socket, ClusterID: spec.ClusterID, StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	free, err := h.Describe(t.Context(), spec.ID)
	if err != nil || free.Machine == "" || len(free.Files) == 0 {
		t.Fatalf("as debvisor makes it: %+v, %v", free, err)
	}
	d.mu.Lock()
	d.replies[procDomainXML] = xdrString(nil, strings.Replace(text, "</devices>", `<hostdev mode="subsystem" type="pci"/><serial type="dev"><source path="/dev/ttyS0"/></serial><shmem name="s"/></devices>`, 1))
	d.mu.Unlock()
	tied, err := h.Describe(t.Context(), spec.ID)
	for _, want := range []string{"hostdev", "serial", "shmem"} {
		if api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), want) {
			t.Errorf("%s is missing in %v", want, err)
		}
	}
	if len(tied.Files) != len(free.Files) || tied.Gen != free.Gen || tied.Gen == 0 {
		t.Errorf("what else it uses is %+v, want %+v", tied, free)
	}
}
