package httpd_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestATenantGoesWithAllThatBelongsToIt: the plan lists it and changes nothing,
// and what acts elsewhere as well stands in the way.
func TestATenantGoesWithAllThatBelongsToIt(t *testing.T) {
	t.Parallel()
	s, _, _ := withVault(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/tenants/other", `{}`)
	for _, tenant := range []string{"shop", "other"} {
		s.want(201, "POST", "/v1/vms?tenant="+tenant, vmBody("web"))
		s.want(201, "PUT", "/v1/volumes/data?tenant="+tenant, `{"pool":"local","size_bytes":1048576}`)
		s.want(201, "PUT", "/v1/networks/lan?tenant="+tenant, networkBody)
		s.want(200, "PUT", "/v1/secrets/ops.db/value?tenant="+tenant, plantedBody)
	}
	s.want(201, "PUT", "/v1/users/kim", `{"roles":["developer"],"tenants":["shop"]}`)
	s.want(201, "PUT", "/v1/users/lee", `{"roles":["developer"],"tenants":["shop","other"]}`)
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"developer","tenants":["shop"],"no_owner":true}`)
	s.want(201, "POST", "/v1/api_keys", `{"name":"kims","role":"developer","tenants":["shop"],"owner":"kim"}`)

	if p := s.want(409, "POST", "/v1/tenants/shop/erase", "").problem(t); p.Message == "" {
		t.Error("a user who acts elsewhere as well goes along")
	}
	s.want(200, "GET", "/v1/vms/web?tenant=shop", "")
	s.want(204, "DELETE", "/v1/users/lee", "", "If-Match", "*")

	var plan api.Plan
	s.want(200, "POST", "/v1/tenants/shop/erase?plan=true", "").into(t, &plan)
	var gone []string
	for _, c := range plan.Changes {
		if c.Action() == "delete" {
			gone = append(gone, c.Kind+"/"+c.Key)
		}
	}
	for _, want := range []string{"vm/shop/web", "volume/shop/data", "network/shop/lan", "secret/shop/ops.db", "user/kim", "api_key/ci", "api_key/kims", "tenant/shop"} {
		if !slices.Contains(gone, want) {
			t.Errorf("the plan does not list %s: %v", want, gone)
		}
	}
	s.want(200, "GET", "/v1/vms/web?tenant=shop", "")

	s.as("chief", `"role":"admin","tenants":["shop"]`)(403, "POST", "/v1/tenants/shop/erase", "")
	s.want(204, "DELETE", "/v1/api_keys/chief", "")
	s.want(204, "POST", "/v1/tenants/shop/erase", "")
	s.want(404, "GET", "/v1/tenants/shop", "")
	s.want(404, "GET", "/v1/users/kim", "")
	for _, path := range []string{"vms/web", "volumes/data", "networks/lan", "secrets/ops.db"} {
		s.want(200, "GET", "/v1/"+path+"?tenant=other", "")
	}
	s.want(404, "POST", "/v1/tenants/shop/erase", "")
	s.want(403, "POST", "/v1/tenants/default/erase", "")
}

// TestATenantGoesWithItsClones, whichever names they have: those that are linked to a disk
// of a VM that is off, one of which another VM has, and one that is being copied from a
// snapshot.
func TestATenantGoesWithItsClones(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	volume := func(name, body string) {
		s.want(201, "PUT", "/v1/volumes/"+name+"?tenant=shop", body)
	}
	copied := func(name string) {
		v := fsm.Volumes.Get(s.f.Read(), "shop/"+name)
		s.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: v.ID, Node: "node1", Epoch: 1, Pool: "local", State: api.ReplicaReady, SizeBytes: v.SizeBytes}))
	}
	s.want(201, "POST", "/v1/vms?tenant=shop", vmBody("off"))
	s.runOn("shop/off")
	copied("off-root")
	s.want(200, "PATCH", "/v1/vms/off?tenant=shop", `{"power":"off"}`)
	off := fsm.VMs.Get(s.f.Read(), "shop/off")
	s.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: off.ID, Gen: fsm.Instances.Get(s.f.Read(), off.ID).Gen, Node: "node1", Epoch: 1, State: api.InstanceStopped}))
	volume("zoo", `{"pool":"local","source":"off-root","clone":"linked"}`)
	copied("zoo")
	volume("another", `{"pool":"local","source":"zoo","clone":"linked"}`)
	s.want(201, "POST", "/v1/vms?tenant=shop", `{"name":"user","cpus":1,"memory_bytes":134217728,"disks":[{"name":"root","volume":"another"}]}`)

	volume("data", `{"pool":"local","size_bytes":1048576,"node":"node1"}`)
	copied("data")
	s.want(201, "POST", "/v1/vms?tenant=shop", `{"name":"web","cpus":1,"memory_bytes":134217728,"disks":[{"name":"root","volume":"data"}]}`)
	s.runOn("shop/web")
	s.snapshotsIn("shop", "web", "then")
	volume("copy", `{"pool":"local","source":"data","snapshot":"web.then"}`)
	if p := s.want(409, "DELETE", "/v1/vms/web?tenant=shop", "", "If-Match", "*").problem(t); p.Kind != api.KindSnapshot {
		t.Errorf("the VM alone: %+v", p)
	}
	s.want(204, "POST", "/v1/tenants/shop/erase", "")
	if left := fsm.Volumes.Len(s.f.Read()); left > 0 {
		t.Errorf("%d volumes are left", left)
	}
}

func TestARegionDoesNotReachTheNamesakeOfAnErasedTenant(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/acme", `{}`)
	s.do(fsm.AddRegion.Entry(api.Region{Meta: api.Meta{Name: "west"}, ClusterID: "22222222-2222-4222-8222-222222222222", CA: "ca",
		Addresses: []string{"127.0.0.1:1"}, Allow: []string{api.AllowView}, Tenants: []string{"acme"}}))
	if p := s.want(409, "POST", "/v1/tenants/acme/erase", "").problem(t); !strings.Contains(p.Message, "region west") {
		t.Errorf("got %+v", p)
	}
}

func TestAFoundVolumeGoesToANamesakeOnlyByChoice(t *testing.T) {
	t.Parallel()
	const id = "33333333-3333-4333-8333-333333333333"
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/acme", `{}`)
	s.want(201, "PUT", "/v1/tenants/archive", `{}`)
	s.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID, Nonce: "n", Address: "127.0.0.1:7443"}))
	record := api.VolumeRecord{Tenant: "acme", Name: "data", Pool: fsm.DefaultPool, Time: s.clock().Add(-oneDay).UTC()}
	s.do(fsm.ReportPoolScan.Entry(fsm.PoolScanReport{Node: "node1", Epoch: 1, Pool: fsm.DefaultPool,
		Volumes: []api.UnknownVolume{{ID: id, SizeBytes: api.GiB, Record: record}}}))
	s.want(409, "POST", "/v1/unknown-volumes/"+id+"/adopt", `{}`)
	s.want(409, "POST", "/v1/unknown-volumes/"+id+"/discard", `{}`)
	s.want(200, "POST", "/v1/unknown-volumes/"+id+"/adopt?tenant=archive", `{}`)
	s.want(200, "GET", "/v1/volumes/data?tenant=archive", "")
}
