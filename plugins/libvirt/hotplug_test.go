package libvirt_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// given updates the guest and returns what it is then.
func given(t testing.TB, h *libvirt.Hypervisor, spec *plugins.DomainSpec) plugins.Domain {
	t.Helper()
	spec.SpecRevision++
	deadline := time.Now().Add(bootTimeout)
	for {
		if err := h.Update(t.Context(), *spec); err != nil {
			t.Fatal(err)
		}
		all, err := h.Domains(t.Context())
		if err != nil || len(all) != 1 {
			t.Fatalf("got %d domains, %v", len(all), err)
		}
		if d := all[0]; !d.Unsettled && len(d.Drift) == 0 || time.Now().After(deadline) {
			return d
		}
		<-time.After(100 * time.Millisecond)
	}
}

// memoryOf is what the guest itself says that it has, in MiB.
func memoryOf(t testing.TB, h *libvirt.Hypervisor, id string) int {
	t.Helper()
	said := regexp.MustCompile(`memory (\d+)\r?\n`)
	text := ask(t, h, id, "echo memory $(($(awk '/MemTotal/{print $2}' /proc/meminfo) / 1024))", said)
	n, err := strconv.Atoi(said.FindStringSubmatch(text)[1])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// awaitMemory waits until the guest has about so many MiB.
func awaitMemory(t testing.TB, h *libvirt.Hypervisor, id string, want int) {
	t.Helper()
	const about = 24 // what the kernel keeps for itself of a module
	deadline := time.Now().Add(bootTimeout)
	for {
		got := memoryOf(t, h, id)
		if got > want-about && got < want+about {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the guest says that it has %d MiB, want about %d", got, want)
		}
	}
}

// Without KVM no guest is asked: it keeps its CPUs until its next start, and its
// definition makes none of them come off.
func TestEmulatedGuestsKeepTheirCPUs(t *testing.T) {
	t.Parallel()
	spec := fullSpec()
	spec.CPUsMax = 4
	for virtType, comesOff := range map[string]bool{"kvm": true, "qemu": false} {
		text, err := libvirt.Render(spec, virtType)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(text, `hotpluggable="yes"`); got != map[bool]int{true: 3, false: 0}[comesOff] {
			t.Errorf("%s: %d CPUs come off, want all but the first where there is KVM: %s", virtType, got, text)
		}
	}
}
