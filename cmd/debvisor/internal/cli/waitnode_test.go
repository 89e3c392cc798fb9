package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func TestAVMWithoutANodeWaitsForANewNode(t *testing.T) {
	t.Parallel()
	fresh := api.Node{Lease: api.NodeLive}
	slow := api.Node{Lease: api.NodeLive, Hypervisor: api.HypervisorInfo{Reason: "timed out"}}
	full := api.Node{Lease: api.NodeLive, Capacity: api.Capacity{MemoryBytes: api.GiB}}
	witness := api.Node{Lease: api.NodeLive, Witness: true}
	for name, test := range map[string]struct {
		nodes any
		want  bool
	}{
		"the first node":          {list(fresh), true},
		"its libvirt is slow":     {list(slow), true},
		"a node has just joined":  {list(full, fresh), true},
		"a node has never worked": {list(full, slow), false},
		"a witness":               {list(full, witness), false},
		"nodes may not be listed": {api.Errorf(api.CodeForbidden, "denied"), false},
	} {
		f := newFakeCluster(t, map[string]any{"GET /v1/nodes": test.nodes})
		c, err := client.New(client.Config{Addresses: []string{f.URL}, CAFile: f.caFile})
		if err != nil {
			t.Fatal(err)
		}
		if got := awaitsNewNode(t.Context(), c, &vmRow{Instance: &api.Instance{State: api.InstancePending}}); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
