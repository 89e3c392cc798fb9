package daemon

import (
	"context"
	"io"
	"net/netip"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	vms "github.com/debvisor/debvisor/internal/service/vm"
)

// openSSH takes the address from this node's own state, so that no caller can choose it.
func (d *Daemon) openSSH(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	view := d.node.Cluster.State().Read()
	for vm := range fsm.VMs.By(view, "id_of", id) {
		network, address, err := vms.SSHTarget(view, vm)
		if err != nil {
			return nil, err
		}
		return agent.DialGuest(ctx, d.node.Agent(), vm, network.Device(), netip.AddrPortFrom(address, api.SSHPort))
	}
	return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, id)
}
