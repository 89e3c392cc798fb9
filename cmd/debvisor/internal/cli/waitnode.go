package cli

import (
	"context"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// awaitsNewNode reports whether a VM without a node may still get one, because a node has not reported its capacity yet.
func awaitsNewNode(ctx context.Context, c *client.Client, row *vmRow) bool {
	if row.Instance.State != api.InstancePending {
		return false
	}
	nodes, err := client.Resource[api.Node](c, api.KindNode).List(ctx, client.ListOptions{})
	if err != nil {
		return false // the caller may not be allowed to list nodes
	}
	starting, ready := false, false
	for _, n := range nodes.Items {
		switch {
		case n.Witness:
		case n.Capacity.MemoryBytes > 0:
			ready = true
		case n.Lease == api.NodeLive && n.Hypervisor.Reason == "":
			return true
		default:
			starting = true // a new libvirt can miss the agent's first requests while it examines QEMU
		}
	}
	return starting && !ready
}
