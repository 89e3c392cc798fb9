package place_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
)

func TestPlacementCountsDevices(t *testing.T) {
	t.Parallel()
	two := &api.DeviceInventory{Devices: []api.HostDevice{{Address: "0000:01:00.0"}, {Address: "0000:02:00.0"}}}
	in, gpu := input(), func(v *api.VM) { v.Devices = []string{"gpu"} }
	in.Devices = place.Devices{Pools: map[string]*api.DevicePool{"gpu": {}},
		Inventories: map[string]*api.DeviceInventory{"n2": two, "n3": two},
		Claims:      map[string]map[string][]api.DeviceClaim{"n3": {"deleted": {{Address: "0000:01:00.0"}}}}}
	c := place.New(in)
	c.Place(vm("a", gpu), "n2")
	c.Place(vm("b", gpu), "n2")
	if moves := c.Balance(time.Time{}, 1).Moves; len(moves) > 0 {
		t.Errorf("rebalance proposes %+v", moves)
	}
	if s := c.Survives()[0]; s.VMs != 1 {
		t.Errorf("one device is free for two VMs: %+v", s)
	}
	if d := c.Decide(vm("c", gpu), time.Time{}); d.Node != "n3" {
		t.Errorf("got %+v", d)
	}
	c.Place(vm("c", gpu), "n3")
	if d := c.Decide(vm("d", gpu), time.Time{}); !strings.Contains(d.Summary, "3 have no free passthrough device") {
		t.Errorf("got %+v", d)
	}
}
