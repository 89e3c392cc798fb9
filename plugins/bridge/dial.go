package bridge

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
)

// Dial opens a TCP connection that can leave only through a bridge, whatever routes the host has.
func (n *Network) Dial(ctx context.Context, bridge string, to netip.AddrPort) (conn net.Conn, err error) {
	if err := checkName(bridge); err != nil {
		return nil, err
	}
	dialer := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) error {
		var bindErr error
		err := socket.Control(func(fd uintptr) { bindErr = syscall.BindToDevice(int(fd), bridge) })
		return errors.Join(err, bindErr)
	}}
	err = n.within(func() (err error) {
		conn, err = dialer.DialContext(ctx, "tcp", to.String())
		return err
	})
	return conn, err
}
