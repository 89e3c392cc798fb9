package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAWaitForAVMOnAnUnmanagedNodeEnds(t *testing.T) {
	t.Parallel()
	row := vmRow{Instance: &api.Instance{Owner: "node1", State: api.InstanceAssigned, Guard: api.HALease}, State: api.StateUnknown}
	if patienceOf(&row) != 0 {
		t.Error("the wait ends although the VM is about to fail over")
	}
	row.unmanaged = true
	if patienceOf(&row) == 0 {
		t.Error("the wait lasts until the node fails over")
	}
}
