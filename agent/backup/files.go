package backup

import (
	"context"
	"errors"
	"io"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins/backupfiles"
)

// Files describes the disks of a backup to a backupfiles.Pool. It needs only CacheDir, Grant and Connect.
func (c Config) Files(view *fsm.View, b *api.Backup) backupfiles.Backup {
	open := func(ctx context.Context) (disks []backupfiles.Disk, _ io.Closer, _ error) {
		repo, err := c.open(ctx, view, b.Store, b.Tenant, 0)
		if err != nil {
			return nil, nil, err
		}
		m, err := repo.Manifest(ctx, b.Manifest)
		if err != nil {
			return nil, nil, final(b.Store, errors.Join(err, repo.Close()))
		}
		for _, d := range m.Disks {
			disks = append(disks, backupfiles.Disk{Name: d.Name, View: repo.ReadDisk(ctx, d)})
		}
		return disks, repo, nil
	}
	return backupfiles.Backup{Key: b.Store + "/" + b.Tenant + "/" + b.Manifest, Open: open}
}
