package libvirt

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

// xenSocket is where virtxend listens, on hosts that run libvirt's modular daemons instead of libvirtd.
const xenSocket = "/run/libvirt/virtxend-sock"

// SocketFor returns the default socket for a value of Config.Accel.
func SocketFor(accel string) string {
	if accel != AccelXen {
		return DefaultSocket
	}
	if _, err := os.Stat(xenSocket); err != nil {
		return DefaultSocket
	}
	return xenSocket
}

func (h *Hypervisor) isXen() bool { return h.config.Accel == AccelXen }

func dialXen(ctx context.Context, socket string, wrap func(net.Conn) net.Conn) (*conn, error) {
	c, err := dialWith(ctx, socket, libvirt.XenSystem, wrap)
	if e, ok := errors.AsType[*api.Error](err); ok {
		return nil, e.Do("check that the host has booted Xen, then: apt install libvirt-daemon-driver-xen; systemctl restart libvirtd")
	}
	return c, err
}
