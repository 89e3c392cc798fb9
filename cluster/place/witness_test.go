package place_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
)

func TestAVMOfAnAutomaticPlanNeedsAWatchdog(t *testing.T) {
	t.Parallel()
	in, web := input(), vm("web")
	web.HA, in.Witnessed = api.HALease, map[string]bool{web.ID: true}
	if d := place.New(in).Decide(web, time.Time{}); d.Node != "" {
		t.Errorf("got %+v, want no node", d)
	}
	in.Nodes[1].HostClass = api.HostClassB
	if d := place.New(in).Decide(web, time.Time{}); d.Node != in.Nodes[1].Name {
		t.Errorf("got %+v, want %s", d, in.Nodes[1].Name)
	}
}

func TestAVMWithHAPrefersANodeWithFencing(t *testing.T) {
	t.Parallel()
	web := vm("web")
	web.HA = api.HALease
	if d := place.New(input()).Decide(web, time.Time{}); d.Node == "" {
		t.Errorf("without any fencing: got %+v, want a node", d)
	}
	for n := range input().Nodes {
		in := input()
		in.Nodes[n].HostClass = api.HostClassB
		if d := place.New(in).Decide(web, time.Time{}); d.Node != in.Nodes[n].Name {
			t.Errorf("got %+v, want %s", d, in.Nodes[n].Name)
		}
	}
}
