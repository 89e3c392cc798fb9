package libvirt

import (
	"context"
	"errors"
	"io"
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
	// discardMax is how long QEMU may keep sending pages after its migration has failed.
	discardMax = time.Minute

	// If a write to a parallel connection fails, QEMU can wait for that connection forever, and crash at the next migration.
	// QEMU 7.2 does so at any write, e.g. when the agent restarts. QEMU 10.0 does so only at the first.
	qemuWithSafeParallel = 10_000_000
)

// safeConnections returns how many of the wanted connections this host's QEMU may use.
func safeConnections(ctx context.Context, c *conn, wanted int) (int, error) {
	var qemu uint64
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		qemu, err = l.ConnectGetVersion()
		return err
	})
	if err != nil {
		return 0, err
	}
	if qemu < qemuWithSafeParallel {
		return 1, nil
	}
	return wanted, nil
}

// streamDialer opens a stream of a channel to the target.
type streamDialer = func(ctx context.Context, channel string) (net.Conn, error)

// carryPages carries a parallel connection, and never fails a write to it. If its stream breaks, it calls fail, which
// must end ctx and the main stream, and discards the pages that QEMU sends until it notices.
func carryPages(ctx context.Context, local net.Conn, dial streamDialer, fail func(error)) {
	defer func() { _ = local.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = local.SetReadDeadline(time.Now().Add(discardMax)) })
	defer stop()
	if err := sendPages(ctx, local, dial); err != nil {
		fail(err)
		carryAll(io.Discard, local)
	}
}

func sendPages(ctx context.Context, local net.Conn, dial streamDialer) error {
	remote, err := dial(ctx, channelPages)
	if err != nil {
		return err
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	defer func() { _ = remote.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = remote.Close() })
	defer stop()
	reading.Go(func() { _, _ = io.Copy(io.Discard, remote) }) // closing a connection with unread bytes resets it
	_, err = io.CopyBuffer(struct{ io.Writer }{remote}, struct{ io.Reader }{local}, make([]byte, carryBytes))
	return err
}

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
