package agent

import (
	"context"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskio"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// Before QEMU copies the disk of a running guest, it writes zeros over the whole new volume, and reports no figures meanwhile.
// libvirt cannot switch a disk to a copy that it has not made itself, so a move cannot avoid that as a migration does.

// checkRoomForZeros refuses a move that would fill an LVM thin pool, which stores zeros like data, and so pause its other guests.
func (m *moving) checkRoomForZeros(ctx context.Context, sizeBytes int64) error {
	if m.a.driver(m.a.view(), m.args.Pool) != api.PoolLVMThin {
		return nil
	}
	status, err := m.a.measurePool(ctx, m.to.storage, m.to.spec)
	if err != nil || status.FreeBytes >= sizeBytes {
		return err
	}
	return api.Errorf(api.CodeConflict, "needs its full size of %s in pool %s while its VM is running, but only %s are free",
		api.FormatSize(sizeBytes), m.args.Pool, api.FormatSize(status.FreeBytes)).
		Do("stop the VM and move the volume again, which copies only its data")
}

// zeroing measures that step by the writes to the new volume.
type zeroing struct {
	volume       plugins.Source
	writtenBytes int64
	phase        *progress.Phase // nil: nothing has been written yet
}

func watchZeroing(volume plugins.Source) *zeroing {
	return &zeroing{volume: volume, writtenBytes: diskio.WrittenBytes(volume)}
}

func (z *zeroing) measure(ctx context.Context) {
	now := diskio.WrittenBytes(z.volume)
	if now <= z.writtenBytes {
		return
	}
	if z.phase == nil {
		z.phase = progress.Begin(ctx, "zeroing the new volume", 0)
	}
	z.phase.Add(now - z.writtenBytes)
	z.writtenBytes = now
}

func (z *zeroing) end() {
	if z.phase != nil {
		z.phase.End()
	}
}
