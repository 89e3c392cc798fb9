package lvm

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/writeback"
	"github.com/debvisor/debvisor/plugins"
)

// A volume travels as its history: each snapshot, the oldest first, as what differs from the one
// before, and then the volume itself. The other end takes the snapshots as it goes, so that they
// share there what they have in common.

const momentsMax = 2 * api.SnapshotsPerVMMax // of one volume; some may be of a former VM

var _ plugins.Transfers = (*Storage)(nil)

// manifest comes before the extents.
type manifest struct {
	SizeBytes int64    `json:"size_bytes"`
	Moments   []string `json:"moments"`
	InUse     bool     `json:"in_use"` // the volume itself does not follow
}

// SendVolume implements plugins.Transfers. It reads the chunks that each snapshot does not share with the one before.
func (s *Storage) SendVolume(ctx context.Context, spec plugins.PoolSpec, t plugins.Transfer, w io.Writer) error {
	p, release, err := s.claim(ctx, spec, t.ID)
	if err != nil {
		return err
	}
	defer release()
	volume, c, err := p.find(ctx, api.KindVolume, t.ID)
	if err != nil {
		return err
	}
	m := manifest{SizeBytes: volume.SizeBytes, Moments: c.moments(t.ID), InUse: t.InUse}
	if err := plugins.WriteManifest(w, m); err != nil {
		return err
	}
	var devices []string
	for _, name := range m.Moments {
		devices = append(devices, plugins.BlockMoment(t.ID, name))
	}
	if !t.InUse {
		devices = append(devices, volumePrefix+t.ID)
	}
	advanced := t.Counter(int64(len(devices)) * m.SizeBytes)
	var before *os.File
	var older string
	for _, name := range devices {
		f, err := p.openSynced(ctx, c, name)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		ranges := p.rangesToRead(ctx, older, name, m.SizeBytes)
		if err := plugins.WriteRanges(ctx, w, f, before, m.SizeBytes, ranges, advanced); err != nil {
			return err
		}
		before = f
		older = name
	}
	return nil
}

// ReceiveVolume implements plugins.Transfers.
func (s *Storage) ReceiveVolume(ctx context.Context, spec plugins.PoolSpec, id string, r io.Reader) error {
	p, release, err := s.claim(ctx, spec, id)
	if err != nil {
		return err
	}
	defer release()
	volume, _, err := p.find(ctx, api.KindVolume, id)
	if err != nil {
		return err
	}
	var m manifest
	if err := plugins.ReadManifest(r, &m); err != nil {
		return err
	}
	misnamed := slices.ContainsFunc(m.Moments, func(name string) bool { return plugins.CheckSnapshotName(name) != nil })
	if misnamed || len(m.Moments) > momentsMax || m.SizeBytes < 1 || m.SizeBytes > volume.SizeBytes {
		return api.Invalid("manifest", "lists %d snapshots of %d bytes", len(m.Moments), m.SizeBytes).
			Allow("at most %d snapshot IDs, and at most %d bytes", momentsMax, volume.SizeBytes)
	}
	for _, name := range m.Moments {
		if err := p.receiveExtents(ctx, volume, r); err != nil {
			return err
		}
		if err := p.snapshot(ctx, volumePrefix+id, plugins.BlockMoment(id, name), "", 0, 0); err != nil {
			return err
		}
	}
	if m.InUse {
		return nil
	}
	return p.receiveExtents(ctx, volume, r)
}

func (p *pool) receiveExtents(ctx context.Context, volume plugins.Stored, r io.Reader) error {
	f, err := os.OpenFile(volume.Source.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	room := func(need int64) error {
		if err := f.Sync(); err != nil {
			return err
		}
		c, err := p.look(ctx)
		if err != nil {
			return err
		}
		return p.checkSpace(c, need)
	}
	to := plugins.Rationed(writeback.NewWriter(f), volume.SizeBytes, room)
	return errors.Join(plugins.ReadExtents(ctx, r, to, volume.SizeBytes), f.Sync(), f.Close())
}
