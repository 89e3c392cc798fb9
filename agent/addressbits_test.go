package agent

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestPassthroughStaysWithinTheIOMMU(t *testing.T) {
	t.Parallel()
	desktop := &api.Node{Resources: api.NodeResources{AddressBits: 46, IOMMUBits: 39}}
	for _, c := range []struct{ devices, version, want int }{
		{1, api.HardwareVersionStable, 39}, {1, api.HardwareVersionTuned, 46}, {0, api.HardwareVersionStable, 46},
	} {
		if got := addressBits(&api.VM{Devices: make([]string, c.devices)}, c.version, desktop, nil); got != c.want {
			t.Errorf("%+v: got %d bits", c, got)
		}
	}
}
