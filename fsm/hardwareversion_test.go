package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// upgradable registers node1 with a binary that supports version 2, and returns its epoch.
func (c *cluster) upgradable() uint64 {
	c.tb.Helper()
	c.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), Nonce: "n", Address: "127.0.0.1:7443", ClusterVersion: fsm.VersionMax}))
	return fsm.Nodes.Get(c.f.Read(), "node1").Epoch
}

func TestOnlyNewVMsGetNewHardware(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	epoch := c.upgradable()
	place := func(v api.VM) *api.Instance {
		if out := put(c, fsm.VMs.Put, v); out.Err != nil {
			t.Fatal(out.Err)
		}
		id := fsm.VMs.Get(c.f.Read(), "default/"+v.Name).ID
		c.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: id, Node: "node1", Epoch: epoch}))
		return fsm.Instances.Get(c.f.Read(), id)
	}
	large := vm("old")
	large.CPUsMax = 300
	old := place(large)
	c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: 2}))
	if fresh := place(vm("new")); old.HardwareVersion != 0 || fresh.HardwareVersion != api.HardwareVersionNew {
		t.Errorf("the hardware versions are %d and %d", old.HardwareVersion, fresh.HardwareVersion)
	}

	edited := *fsm.VMs.Get(c.f.Read(), "default/old")
	edited.Description = "still editable"
	if out := put(c, fsm.VMs.Put, edited); out.Err != nil {
		t.Error(out.Err)
	}
	large.Name, large.CPUsMax = "large", api.GuestCPUsMax+1
	refused(t, "256 vCPUs", put(c, fsm.VMs.Put, large), api.CodeInvalid, "")
	large.CPUsMax = api.GuestCPUsMax
	place(large)
}
