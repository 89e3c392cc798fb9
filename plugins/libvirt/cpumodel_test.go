package libvirt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const kvmCapabilities = `<domainCapabilities><path>/usr/bin/qemu-system-x86_64</path><domain>kvm</domain><arch>x86_64</arch><cpu>
<mode name='host-model'><model>SapphireRapids</model><vendor>%s</vendor></mode>
<mode name='custom'><model usable='no'>SapphireRapids</model>
<blockers model='SapphireRapids'><feature name='hle'/><feature name='rtm'/><feature name='taa-no'/></blockers>
<model usable='no'>GraniteRapids</model>
<blockers model='GraniteRapids'><feature name='amx-fp16'/><feature name='hle'/></blockers></mode></cpu></domainCapabilities>`

func TestANodeOffersModelsThatLackOnlyTSXAndTheFlawsThatItLacks(t *testing.T) {
	t.Parallel()
	const superset = 2
	for vendor, want := range map[string]bool{"Intel": true, "AMD": false} {
		d := kvmDaemon(t)
		d.replies[procDomainCapabilities] = xdrString(nil, fmt.Sprintf(kvmCapabilities, vendor))
		d.replies[procCompareCPU] = xdrInts(superset)
		p := d.withAccel(t, t.TempDir(), libvirt.AccelKVM, nil).KVMOffers(t)
		if !slices.Contains(p.CPUModels, "SapphireRapids-noTSX") || slices.Contains(p.CPUModels, "GraniteRapids-noTSX") {
			t.Errorf("%s: got %q", vendor, p.CPUModels)
		}
		if slices.Contains(p.CPUFeatures, "mds-no") != want || slices.Contains(p.CPUFeatures, "taa-no") || !slices.IsSorted(p.CPUFeatures) {
			t.Errorf("%s: got %q", vendor, p.CPUFeatures)
		}
	}
}

func renderCPU(t *testing.T, cpu plugins.CPUSpec) string {
	spec := bareSpec()
	spec.CPU = cpu
	text, err := libvirt.Render(spec, "kvm")
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestAModelWithoutTSXIsBuiltFromQEMUs(t *testing.T) {
	t.Parallel()
	text := renderCPU(t, plugins.CPUSpec{Model: "SapphireRapids-noTSX", Disable: []string{"rtm"}})
	for _, want := range []string{">SapphireRapids</model>", `policy="disable" name="rtm"`, `policy="disable" name="taa-no"`} {
		if strings.Count(text, want) != 1 {
			t.Errorf("want %s once in %s", want, text)
		}
	}
}

func TestARunningGuestNeedsNoRestartForTheFlawsThatItsHostLacks(t *testing.T) {
	t.Parallel()
	for _, had := range [][]string{nil, {"md-clear"}} {
		before := renderCPU(t, plugins.CPUSpec{Model: "Icelake-Server-noTSX", Require: had})
		after := renderCPU(t, plugins.CPUSpec{Model: "Icelake-Server-noTSX", Require: append(had, "mds-no")})
		mark := func(text string) string {
			return text[strings.Index(text, "<metadata"):strings.Index(text, "</metadata>")]
		}
		if mark(before) != mark(after) || !strings.Contains(after, `policy="require" name="mds-no"`) {
			t.Errorf("got %s after %s", after, before)
		}
	}
}
