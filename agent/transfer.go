package agent

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// A hypervisor that moves a guest copies what its disks hold now, and nothing else. The rest goes
// over the control stream, after the offer was accepted and before the guest: what this node
// alone has of snapshots and, of a VM that is off, its local disks and what its TPM and its UEFI have stored. One
// more answer says that all of it is durable at the destination.

// transferBurst is how many bytes a limit of the bandwidth lets pass at once.
const transferBurst = 256 << 10

// transfers reports whether anything goes before the guest, or instead of it.
func (o *offer) transfers() bool { return o.HostState || o.Standby || len(o.Transfers) > 0 }

// transfer sends what the offer has announced, and blocks until the destination has it.
func (a *Agent) transfer(ctx context.Context, m *move, conn net.Conn) error {
	within, end := context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer end(nil)
	stop := context.AfterFunc(within, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	helpers.Go(func() { end(a.untilGivenUp(within, m)) })
	answered := make(chan struct{})
	go func() { // a refusal may come at any time
		defer close(answered)
		var answer offerAnswer
		if err := readLine(transferStream{conn}, &answer); err != nil {
			end(err)
		} else if answer.Error != nil {
			end(answer.Error)
		}
	}()
	sent := progress.Begin(ctx, "sending data to node "+m.to, 0) // it lasts until the target has stored all of it
	defer sent.End()
	stream := io.MultiWriter(transferStream{conn}, sent)
	if err := a.sendAll(within, m, limited(within, stream, m.args.BandwidthBytesMax)); err != nil {
		end(err)
	}
	<-answered
	stop()
	return context.Cause(within)
}

// untilGivenUp blocks until the log says that the migration is over, or ctx ends: a destination
// that has lost its power closes no stream.
func (a *Agent) untilGivenUp(ctx context.Context, m *move) error {
	for {
		advanced := a.config.Cluster.State().Advanced()
		if row := fsm.Instances.Get(a.view(), m.o.id); row == nil || row.Migration == nil {
			return m.givenUp()
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (a *Agent) sendAll(ctx context.Context, m *move, w io.Writer) error {
	if err := checkReleased(ctx, a, m.o.id, m.offer.Transfers...); err != nil {
		return err
	}
	if m.offer.HostState { // first: the destination may refuse it
		if err := a.config.HostStates.SendHostState(ctx, m.o.id, w); err != nil {
			return err
		}
	}
	phases := beginPasses(ctx, m.o, "")
	defer phases.end()
	name := api.MigrationPhaseSnapshots // the guest is yet to come
	if m.offer.Off {
		name = api.MigrationPhaseVolume
	}
	for _, id := range m.offer.Transfers {
		volume, store, pool, err := a.transferred(id)
		if err != nil {
			return err
		}
		tell := func(p plugins.Progress) { phases.tell(name+" "+volume.Name, p) }
		if err := store.SendVolume(ctx, pool, plugins.Transfer{ID: id, InUse: !m.offer.Off, Tell: tell}, w); err != nil {
			return fmt.Errorf("send volume %s: %w", volume.Name, err)
		}
	}
	if m.offer.Standby && m.offer.Off {
		return plugins.WriteManifest(w, encodedRecords(ctx, a, m.o.id, m.copies, m.baseline.Disks))
	}
	return nil
}

// transferred finds a volume, and what transfers it on this machine.
func (a *Agent) transferred(id string) (*api.Volume, plugins.Transfers, plugins.PoolSpec, error) {
	view := a.view()
	volume := volumeByID(view, id)
	if volume == nil {
		return nil, nil, plugins.PoolSpec{}, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVolume, id)
	}
	_, pool, err := a.pool(view, volume.Pool)
	store := a.config.Transfers[a.driver(view, volume.Pool)]
	if err == nil && store == nil {
		err = api.Errorf(api.CodeConflict, "its driver cannot copy volumes between nodes").On(api.KindPool, volume.Pool)
	}
	return volume, store, pool, err
}

// receiveAll is the other end of sendAll.
func (a *Agent) receiveAll(ctx context.Context, o *offer, in plugins.Arrival, r io.Reader) error {
	if o.HostState {
		spec := plugins.DomainSpec{ID: in.ID, Name: in.Name, ClusterID: in.ClusterID, Gen: in.Gen, CPUs: 1, MemoryBytes: api.MemoryMin, Firmware: "bios"}
		if err := a.config.HostStates.ReceiveHostState(ctx, spec, r); err != nil {
			return err
		}
	}
	for _, id := range o.Transfers {
		volume, store, pool, err := a.transferred(id)
		if err != nil {
			return err
		}
		if err := store.ReceiveVolume(ctx, pool, id, r); err != nil {
			return fmt.Errorf("receive volume %s: %w", volume.Name, err)
		}
	}
	return nil
}

// transferStream makes its own failures CodeUnavailable, which those of a disk are not: they
// are worth another try. Nothing is read to its end.
type transferStream struct{ conn net.Conn }

// Read implements io.Reader.
func (s transferStream) Read(p []byte) (int, error) { return brokenOff(s.conn.Read(p)) }

// Write implements io.Writer.
func (s transferStream) Write(p []byte) (int, error) { return brokenOff(s.conn.Write(p)) }

func brokenOff(n int, err error) (int, error) {
	if err != nil {
		return n, api.Errorf(api.CodeUnavailable, "the migration stream failed: %v", err).Do("it will be retried automatically")
	}
	return n, nil
}

// limited writes at most so many bytes a second; 0: any.
func limited(ctx context.Context, w io.Writer, bytesMax int64) io.Writer {
	if bytesMax == 0 {
		return w
	}
	return &limitedWriter{ctx: ctx, to: w, limit: rate.NewLimiter(rate.Limit(bytesMax), transferBurst)}
}

type limitedWriter struct {
	ctx   context.Context
	to    io.Writer
	limit *rate.Limiter
}

// Write implements io.Writer.
func (l *limitedWriter) Write(p []byte) (int, error) {
	for left := len(p); left > 0; left -= transferBurst {
		if err := l.limit.WaitN(l.ctx, min(left, transferBurst)); err != nil {
			return 0, err
		}
	}
	return l.to.Write(p)
}
