package zfs

import (
	"context"
	"io"
	"os"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/writeback"
	"github.com/debvisor/debvisor/plugins"
)

// A volume is sent as extents: each snapshot, the oldest first, as its difference from the previous one, and then the
// volume itself. zfs receive is not used, because it would hand another node's bytes to a parser in the kernel.

const snapshotsMax = 2 * api.SnapshotsPerVMMax // of one volume; some may belong to a former VM

// manifest precedes the extents.
type manifest struct {
	SizeBytes int64    `json:"size_bytes"`
	Snapshots []string `json:"snapshots"`
	InUse     bool     `json:"in_use"` // the volume itself does not follow
}

// SendVolume implements plugins.Transfers.
func (s *Storage) SendVolume(ctx context.Context, spec plugins.PoolSpec, t plugins.Transfer, w io.Writer) error {
	p, release, err := s.claim(ctx, spec, t.ID)
	if err != nil {
		return err
	}
	defer release()
	volume, err := p.find(ctx, api.KindVolume, t.ID)
	if err != nil {
		return err
	}
	m := manifest{SizeBytes: volume.sizeBytes, Snapshots: volume.snapshotNames(), InUse: t.InUse}
	if err := plugins.WriteManifest(w, m); err != nil {
		return err
	}
	parts := m.parts(volume.name)
	advanced := t.Counter(int64(len(parts)) * m.SizeBytes)
	var previous *os.File
	var older string
	for _, name := range parts {
		f, err := p.openDevice(ctx, name, os.O_RDONLY)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		ranges := p.rangesToRead(ctx, volume, older, name, f)
		if err := plugins.WriteRanges(ctx, w, f, previous, m.SizeBytes, ranges, advanced); err != nil {
			return err
		}
		previous = f
		older = name
	}
	return nil
}

// parts names the datasets whose extents follow the manifest.
func (m manifest) parts(volume string) []string {
	var names []string
	for _, name := range m.Snapshots {
		names = append(names, volume+snapshotPrefix+name)
	}
	if !m.InUse {
		names = append(names, volume)
	}
	return names
}

// ReceiveVolume implements plugins.Transfers.
func (s *Storage) ReceiveVolume(ctx context.Context, spec plugins.PoolSpec, id string, r io.Reader) error {
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return err
	}
	defer release()
	volume, err := p.find(ctx, api.KindVolume, id)
	if err != nil {
		return err
	}
	var m manifest
	if err := plugins.ReadManifest(r, &m); err != nil {
		return err
	}
	misnamed := slices.ContainsFunc(m.Snapshots, func(name string) bool { return plugins.CheckSnapshotName(name) != nil })
	if misnamed || len(m.Snapshots) > snapshotsMax || m.SizeBytes < 1 || m.SizeBytes > volume.sizeBytes {
		return api.Invalid("manifest", "lists %d snapshots of %d bytes", len(m.Snapshots), m.SizeBytes).
			Allow("at most %d snapshot IDs, and at most %d bytes", snapshotsMax, volume.sizeBytes)
	}
	for _, name := range m.parts(volume.name) {
		err := p.receiveExtents(ctx, volume.dataset, r)
		if err == nil && name != volume.name {
			err = p.snapshot(ctx, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *pool) receiveExtents(ctx context.Context, volume dataset, r io.Reader) error {
	f, err := p.openDevice(ctx, volume.name, os.O_WRONLY)
	if err != nil {
		return err
	}
	to := plugins.Rationed(writeback.NewWriter(f), volume.sizeBytes, func(needBytes int64) error {
		if err := f.Sync(); err != nil {
			return err
		}
		return p.checkSpace(ctx, needBytes)
	})
	return p.explainWrite(ctx, finish(f, plugins.ReadExtents(ctx, r, to, volume.sizeBytes)))
}
