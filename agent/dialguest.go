package agent

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const guestDialTimeout = 5 * time.Second

// bridgeDialer is a plugins.Network whose bridges carry real traffic.
type bridgeDialer interface {
	Dial(ctx context.Context, bridge string, to netip.AddrPort) (net.Conn, error)
}

// DialGuest opens a TCP connection to a guest of this node, through one bridge only. If the guest does not accept it, the error has
// the field "port".
func DialGuest(ctx context.Context, a *Agent, vm *api.VM, bridge string, to netip.AddrPort) (net.Conn, error) {
	if err := a.runsHere(vm.ID); err != nil {
		return nil, err
	}
	key := api.Key(vm.Tenant, vm.Name)
	if i := fsm.Instances.Get(a.view(), vm.ID); i == nil || i.State != api.InstanceRunning {
		return nil, api.Errorf(api.CodeConflict, "is not running").On(api.KindVM, key).Do("[[see: %s]]", cmdline.New("why vm/%s", vm.Name))
	}
	dialer, ok := a.config.Network.(bridgeDialer)
	if !ok {
		return nil, api.Errorf(api.CodeConflict, "is on a simulated network, so there is no guest to connect to").On(api.KindVM, key)
	}
	ctx, cancel := context.WithTimeout(ctx, guestDialTimeout)
	defer cancel()
	conn, err := dialer.Dial(ctx, bridge, to)
	if err != nil {
		return nil, api.Errorf(api.CodeConflict, "the guest does not accept the connection: %v", err).On(api.KindVM, key).At("port").
			Do("start the guest's server, and let its firewalls admit port %d from the network's gateway", to.Port())
	}
	return conn, nil
}
