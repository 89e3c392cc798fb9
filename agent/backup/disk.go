package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/backupstore"
)

// watchedView remembers whether a disk failed, to tell its errors from those of the store.
type watchedView struct {
	plugins.DiskView
	failed atomic.Bool
}

func (v *watchedView) note(err error) error {
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, context.Canceled) {
		v.failed.Store(true)
	}
	return err
}

// ReadAt implements plugins.DiskView.
func (v *watchedView) ReadAt(p []byte, offset int64) (int, error) {
	n, err := v.DiskView.ReadAt(p, offset)
	return n, v.note(err)
}

// Changed implements plugins.DiskView.
func (v *watchedView) Changed(ctx context.Context, within plugins.Range) ([]plugins.Range, error) {
	ranges, err := v.DiskView.Changed(ctx, within)
	return ranges, v.note(err)
}

// Allocated implements plugins.DiskView.
func (v *watchedView) Allocated(ctx context.Context, within plugins.Range) ([]plugins.Range, error) {
	ranges, err := v.DiskView.Allocated(ctx, within)
	return ranges, v.note(err)
}

// MayHoldData implements plugins.IncrementalView.
func (v *watchedView) MayHoldData(ctx context.Context, within plugins.Range) ([]plugins.Range, error) {
	view, ok := v.DiskView.(plugins.IncrementalView)
	if !ok {
		return []plugins.Range{within}, nil
	}
	ranges, err := view.MayHoldData(ctx, within)
	return ranges, v.note(err)
}

// ChangesWereRead implements plugins.IncrementalView.
func (v *watchedView) ChangesWereRead() bool {
	view, ok := v.DiskView.(plugins.IncrementalView)
	return ok && view.ChangesWereRead()
}

// storedDisk is one disk of a backup.
type storedDisk struct {
	*backupstore.Reader
	repo  *backupstore.Repo
	state *backupstore.Disk
	holds bool                // the volume has content already
	since *backupstore.Reader // that content; nil: unknown
}

func (c Config) openDisk(ctx context.Context, view *fsm.View, row *api.VolumeRestore) (agent.RestoreSource, error) {
	b := fsm.Backups.Get(view, row.Backup)
	if b == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindBackup, row.Backup)
	}
	repo, err := c.open(ctx, view, b.Store, b.Tenant, 0)
	if err != nil {
		return nil, err
	}
	m, err := repo.Manifest(ctx, b.Manifest)
	if err != nil {
		return nil, errors.Join(err, repo.Close())
	}
	i := slices.IndexFunc(m.Disks, func(d backupstore.Disk) bool { return d.Name == row.Disk })
	if i < 0 {
		return nil, errors.Join(api.Errorf(api.CodeNotFound, "has no disk %s", row.Disk).On(api.KindBackup, row.Backup), repo.Close())
	}
	disk := storedDisk{Reader: repo.ReadDisk(ctx, m.Disks[i]), repo: repo, state: m.State, holds: row.Since != ""}
	if held := fsm.Backups.Get(view, row.Since); held != nil && held.Store == b.Store {
		if m, err := repo.Manifest(ctx, held.Manifest); err == nil { // or else the whole disk is written
			for _, d := range m.Disks {
				if d.Name == row.Disk {
					disk.since = repo.ReadDisk(ctx, d)
				}
			}
		}
	}
	return disk, nil
}

// CopyTo implements agent.RestoreSource.
func (d storedDisk) CopyTo(ctx context.Context, w io.WriterAt, progress func(doneBytes int64)) error {
	if d.holds {
		return d.Update(ctx, w, d.since)
	}
	return d.Reader.CopyTo(ctx, w, progress)
}

// HostState implements agent.RestoreSource.
func (d storedDisk) HostState(ctx context.Context) ([]byte, error) {
	if d.state == nil {
		return nil, nil
	}
	return io.ReadAll(io.NewSectionReader(d.repo.ReadDisk(ctx, *d.state), 0, d.state.SizeBytes))
}

// Close implements agent.RestoreSource.
func (d storedDisk) Close() error { return d.repo.Close() }
