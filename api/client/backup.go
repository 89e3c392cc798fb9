package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

func postIn[T any](ctx context.Context, c *Client, tenant, path string, body any, options []Option) (*T, error) {
	return result[T](ctx, c, &call{method: http.MethodPost, path: path, query: tenantQuery(tenant), in: body}, options)
}

func backupPath(name string) string { return "/v1/backups/" + url.PathEscape(name) }

// BackUpVM starts a backup of a VM. The task's arguments name the backup.
func (c *Client) BackUpVM(ctx context.Context, tenant, vm string, args api.BackupArgs, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, tenant, "/v1/vms/"+url.PathEscape(vm)+"/backup", args, options)
}

// RestoreBackup creates a VM or a volume from a backup. Their disks are filled afterwards.
func (c *Client) RestoreBackup(ctx context.Context, tenant, name string, args api.RestoreBackupArgs,
	options ...Option) (*api.Restored, error) {
	return postIn[api.Restored](ctx, c, tenant, backupPath(name)+"/restore", args, options)
}

// VerifyBackup starts a task that reads and checks all blocks of a backup.
func (c *Client) VerifyBackup(ctx context.Context, tenant, name string, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, tenant, backupPath(name)+"/verify", nil, options)
}

// TestBackup starts a task that restores a backup to a temporary VM and boots it.
func (c *Client) TestBackup(ctx context.Context, tenant, name string, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, tenant, backupPath(name)+"/test", nil, options)
}

// KeepBackup marks a backup so that nothing deletes it.
func (c *Client) KeepBackup(ctx context.Context, tenant, name string, args api.KeepBackupArgs, options ...Option) (*api.Backup, error) {
	return postIn[api.Backup](ctx, c, tenant, backupPath(name)+"/keep", args, options)
}

// ReleaseBackup allows a kept backup to be deleted again.
func (c *Client) ReleaseBackup(ctx context.Context, tenant, name string, options ...Option) (*api.Backup, error) {
	return postIn[api.Backup](ctx, c, tenant, backupPath(name)+"/release", nil, options)
}

// CopyBackup starts a task that copies a backup to another store. The task's arguments name the copy.
func (c *Client) CopyBackup(ctx context.Context, tenant, name string, args api.CopyBackupArgs, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, tenant, backupPath(name)+"/copy", args, options)
}

// NewestBackups chooses the newest usable backup of each selected VM.
func (c *Client) NewestBackups(ctx context.Context, tenant string, s api.BackupSelection) (*api.NewestBackups, error) {
	query := url.Values{}
	for name, value := range map[string]string{"tenant": tenant, "vm": s.VM, "store": s.Store} {
		if value != "" {
			query.Set(name, value)
		}
	}
	for name, set := range map[string]bool{"lost": s.Lost, "missing": s.Missing, "damaged": s.Damaged} {
		if set {
			query.Set(name, "true")
		}
	}
	for key, value := range s.Labels {
		query.Add("label", key+"="+value)
	}
	return result[api.NewestBackups](ctx, c, &call{method: http.MethodGet, path: "/v1/backup_newest", query: query}, nil)
}

// DeleteBackup marks a backup for deletion.
func (c *Client) DeleteBackup(ctx context.Context, tenant, name string, options ...Option) error {
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: backupPath(name), query: tenantQuery(tenant)}, options...)
	return err
}

// HoldCopies keeps the existing backups, snapshots and recovery points of a VM in one region, or releases them.
func (c *Client) HoldCopies(ctx context.Context, tenant string, args api.HoldArgs, options ...Option) (*api.HeldCopies, error) {
	return postIn[api.HeldCopies](ctx, c, tenant, "/v1/backup_hold", args, options)
}

// PruneBackups deletes the backups that the given retention does not keep.
func (c *Client) PruneBackups(ctx context.Context, tenant string, args api.PruneBackupsArgs, options ...Option) (*api.PrunedBackups,
	error) {
	return postIn[api.PrunedBackups](ctx, c, tenant, "/v1/backup_prune", args, options)
}

// BackupStatus reports how well the VMs of a tenant are protected; "*" stands for all tenants.
func (c *Client) BackupStatus(ctx context.Context, tenant string) (*api.BackupStatus, error) {
	return result[api.BackupStatus](ctx, c, &call{method: http.MethodGet, path: "/v1/backup_status", query: tenantQuery(tenant)}, nil)
}

// AttachBackupStore starts a task that opens an existing store with its recovery key.
func (c *Client) AttachBackupStore(ctx context.Context, name string, args api.AttachArgs, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, "", "/v1/backup_stores/"+url.PathEscape(name)+"/attach", args, options)
}

// UnassignedBackups lists the backups in a store that belong to no tenant of the cluster.
func (c *Client) UnassignedBackups(ctx context.Context, store string) (*api.UnassignedBackups, error) {
	return read[api.UnassignedBackups](ctx, c, "/v1/backup_stores/"+url.PathEscape(store)+"/unassigned", nil)
}

// AssignBackups starts a task that gives unassigned backups to tenants.
func (c *Client) AssignBackups(ctx context.Context, store string, args api.AssignBackupsArgs, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, "", "/v1/backup_stores/"+url.PathEscape(store)+"/assign", args, options)
}

// ResetBackupStore replaces an unavailable store by an empty one with the same settings.
func (c *Client) ResetBackupStore(ctx context.Context, name string, options ...Option) (*api.BackupStore, error) {
	return postIn[api.BackupStore](ctx, c, "", "/v1/backup_stores/"+url.PathEscape(name)+"/reset", nil, options)
}

// MaintainBackupStore starts a scrub, a garbage collection or a key rotation.
func (c *Client) MaintainBackupStore(ctx context.Context, name string, args api.MaintainArgs, options ...Option) (*api.Action, error) {
	return postIn[api.Action](ctx, c, "", "/v1/backup_stores/"+url.PathEscape(name)+"/maintain", args, options)
}
