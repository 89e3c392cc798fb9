package libvirt_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestFixedSlotsAreThoseOfProxmox(t *testing.T) {
	for _, c := range []struct {
		machine string
		slot    int
		want    string
	}{
		{api.MachineI440FX, 18, `bus="0x00" slot="0x12"`}, {api.MachineI440FX, 33, `bus="0x01" slot="0x01"`},
		{api.MachineQ35, 18, `bus="0x06" slot="0x12"`}, {api.MachineQ35, 33, `bus="0x07" slot="0x01"`},
	} {
		spec := bareSpec()
		spec.Machine = c.machine
		spec.NICs = []plugins.NICSpec{{Bridge: "br0", MAC: "52:54:00:00:00:01"}}
		if text := definitionOf(t, spec); strings.Contains(text, "slot=") {
			t.Errorf("without a fixed slot: %s", text)
		}
		spec.NICs[0].PCISlot = c.slot
		if _, nic, _ := strings.Cut(definitionOf(t, spec), "<interface"); !strings.Contains(nic, c.want) {
			t.Errorf("%v: %s", c, nic)
		}
	}
}

func TestOnlyAPlainSMBIOSUUIDMigrates(t *testing.T) {
	spec := bareSpec()
	spec.SMBIOS.UUID = "8f2c1e0a-5b7d-4c39-9a61-0d3e7b5f2a14"
	for suffix, kept := range map[string]bool{"": true, ",sku=x": false} {
		text := strings.Replace(definitionOf(t, spec), spec.SMBIOS.UUID, spec.SMBIOS.UUID+suffix, 1)
		got, err := libvirt.Rewrite(plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID}, "/state/"+spec.ID, "", text)
		if err != nil || strings.Contains(got, spec.SMBIOS.UUID) != kept {
			t.Errorf("with %q: %s, %v", suffix, got, err)
		}
	}
}
