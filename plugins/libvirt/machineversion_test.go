package libvirt

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

func TestAGuestThatMayMigrateToAnOldQEMUGetsNoIOThreads(t *testing.T) {
	for shared, want := range map[string]bool{"": true, "7.2": false, "9.0": true, "10.0": true} {
		if got := peersTakeIOThreads(plugins.DomainSpec{SharedMachineVersion: shared}); got != want {
			t.Errorf("shared machine version %q: %v", shared, got)
		}
	}
}

func TestAGuestReportsOnlyTheCPUFeaturesThatNodesProbe(t *testing.T) {
	d, err := decodeDomain(`<domain><cpu mode='custom'><feature policy='require' name='ssbd'/><feature policy='require' name='vme'/>
		<feature policy='disable' name='pcid'/><feature policy='require' name='mds-no'/></cpu></domain>`)
	if err != nil {
		t.Fatal(err)
	}
	if got := d.CPU.addedFeatures(); !slices.Equal(got, []string{"mds-no", "ssbd"}) {
		t.Errorf("features: %v", got)
	}
}
