package libvirt

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/digitalocean/go-libvirt"
)

const (
	// channelWait is how long a stream of a migration waits for its turn at QEMU's socket.
	channelWait = 30 * time.Second
	// backlogRetry is the pause while QEMU has not accepted the earlier connections.
	backlogRetry = 5 * time.Millisecond
)

func connectionsParam(n int) libvirt.TypedParam {
	return libvirt.TypedParam{Field: libvirt.MigrateParamParallelConnections, Value: *libvirt.NewTypedParamValueInt(int32(n))}
}

// nthChannel names the stream of the nth connection, from 0, that the source's QEMU makes to the socket of a channel.
func nthChannel(channel string, n int) string {
	if channel == channelMemory && n > 0 {
		return channelPages
	}
	return channel
}

// channelOrder connects the main stream of a migration first. Streams can overtake each other between the nodes, and QEMU before
// 8.0 takes the first connection for the main one.
type channelOrder struct {
	connected chan struct{}
	once      sync.Once
}

func newChannelOrder() *channelOrder { return &channelOrder{connected: make(chan struct{})} }

func (o *channelOrder) dial(ctx context.Context, channel, path string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, channelWait)
	defer cancel()
	if channel == channelPages {
		select {
		case <-o.connected:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
		if err == nil && channel == channelMemory {
			o.once.Do(func() { close(o.connected) })
		}
		if !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
		select {
		case <-time.After(backlogRetry):
		case <-ctx.Done():
			return nil, err
		}
	}
}
