package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAnObjectThatLeavesTheTrashUnderAnotherNameBelongsToNoFile(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		version   uint32
		as, owner string
	}{{fsm.VersionMax, "rescued", ""}, {fsm.VersionMax, "db", "site"}, {3, "rescued", "site"}} {
		c := newCluster(t)
		c.registerMember(1)
		c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: tc.version}))
		meta := api.Meta{Tenant: "default", Name: "db", Labels: map[string]string{api.ManagedLabel: "site", "team": "a"}}
		out := put(c, fsm.VMs.Put, api.VM{Meta: meta, CPUs: 1, MemoryBytes: api.MemoryMin})
		c.do(fsm.VMs.Delete("default", "db", out.Index))
		out = put(c, fsm.Volumes.Put, api.Volume{Meta: meta, Pool: fsm.DefaultPool, SizeBytes: api.GiB})
		c.do(fsm.Volumes.Delete("default", "db", out.Index))
		for item := range fsm.Trash.All(c.f.Read()) {
			c.do(fsm.RestoreTrash.Entry(fsm.TrashRestore{Tenant: "default", Item: item.Name, Name: tc.as}))
		}
		key := "default/" + tc.as
		for _, labels := range []map[string]string{fsm.VMs.Get(c.f.Read(), key).Labels, fsm.Volumes.Get(c.f.Read(), key).Labels} {
			if labels[api.ManagedLabel] != tc.owner || labels["team"] != "a" {
				t.Errorf("%+v: got the labels %v", tc, labels)
			}
		}
	}
}
