package health_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

func TestLeasedVMsOnNetworkStorageAskForAFallbackLink(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	link := promise{kind: authz.KindCluster, name: "here", code: "fallback_link_not_set_up"}
	asks := func(want bool) {
		t.Helper()
		if c := link.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.NotSetUp != want || c.State == api.ConditionFailing {
			t.Errorf("got %+v, want not_set_up = %v", c, want)
		}
	}
	w.must(fsm.Pools.Put(&api.Pool{Meta: named("nfs"), Driver: api.PoolDir, Path: "/mnt/nfs", Shared: true}))
	asks(false)
	w.startVM(api.VM{Meta: owned("mail"), HA: api.HALease, Disks: []api.Disk{{Name: "root", SizeBytes: api.MiB, Pool: "nfs"}}})
	asks(true)
	run("cluster set --fallback-network 10.8.0.0/24").follow(w, link)
	asks(false)
}
