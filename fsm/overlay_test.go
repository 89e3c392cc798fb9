package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestANetworkKeepsItsVNIUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	const key = "default/inside"
	fresh := natNetwork("inside", "10.80.0.0/24")
	fresh.Span = api.SpanCluster
	if err := put(c, fsm.Networks.Put, fresh).Err; err == nil || err.Field != "span" {
		t.Fatalf("before cluster version 3: %v", err)
	}
	c.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), Address: "127.0.0.1:7443", ClusterVersion: fsm.VersionOverlay}))
	c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionOverlay}))
	mustPut(c, fsm.Networks.Put, fresh)
	vni := fsm.Overlays.Get(c.f.Read(), key).VNI
	for _, span := range []string{api.SpanCluster, api.SpanNode, "", api.SpanCluster} {
		n := *fsm.Networks.Get(c.f.Read(), key)
		n.Span = span
		mustPut(c, fsm.Networks.Put, n)
		if got := fsm.Overlays.Get(c.f.Read(), key).VNI; got != vni {
			t.Fatalf("span %q changed the VNI from %d to %d", span, vni, got)
		}
	}
	old := fsm.Networks.Get(c.f.Read(), key)
	c.do(fsm.Networks.Delete(old.Tenant, old.Name, old.Modified))
	fresh.ID = old.ID
	mustPut(c, fsm.Networks.Put, fresh)
	if fsm.Overlays.Get(c.f.Read(), key).VNI == vni {
		t.Error("a new network got the VNI of a deleted one by choosing its name and ID")
	}
}
