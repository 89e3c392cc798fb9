package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
)

func attachStoreCommand(a *app) *cobra.Command {
	var f taskFlags
	var in api.AttachArgs
	var s api.BackupStore
	var keyFile string
	cmd := &cobra.Command{Use: "attach NAME", Short: "Open an existing store with its recovery key",
		Long: `Adds an existing store to this cluster and lists its backups, so that they can
be restored. Those of another cluster or of an erased tenant stay unassigned
until you run "backup-store assign".
The store is read-only, unless you give --take-over: then its former cluster can
no longer write to it. If this cluster knows the store, give only the settings
that have changed, e.g. --url after a cluster restore.`,
		Example: "  debvisor backup-store attach vault --url /srv/backups \\\n    --recovery-key vault.key --take-over",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(backupStores())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if in.RecoveryKey, err = readRecoveryKey(keyFile); err != nil {
			return err
		}
		s.Name, s.URL = args[0], storeURL(s.URL)
		input.Normalize(&s)
		have, err := backupStores().get(ctx, c, "", s.Name, client.ReadOptions{})
		switch {
		case err != nil && api.CodeOf(err) != api.CodeNotFound:
			return err
		case err != nil && s.URL == "":
			return usage(cmd, "--url is required (or --nfs or --smb), because the cluster has no backup store %s", clean(s.Name))
		case err != nil:
			in.Store = &s
		case !have.State.Writable():
			in.Store = movedStore(have.BackupStore, &s)
		case s.NFS+s.SMB != "" && s.NFS+s.SMB != have.NFS+have.SMB:
			return api.Errorf(api.CodeConflict, "exists already, and is not on this share").On(api.KindBackupStore, s.Name).
				Do("if it has moved, change its share with: debvisor backup-store set %s", s.Name)
		case s.NFS+s.SMB == "" && s.URL != "" && s.URL != have.URL:
			return api.Errorf(api.CodeConflict, "exists already, and has the location %s", have.URL).On(api.KindBackupStore, s.Name).
				Do("if it has moved, run: debvisor backup-store set %s --url URL --node NODE; another store needs another name", s.Name)
		}
		var task *api.Task
		err = f.run(ctx, a, c, "backup store "+clean(s.Name)+" is attached", func(o ...client.Option) (*api.Action, error) {
			action, err := c.AttachBackupStore(ctx, s.Name, in, o...)
			if action != nil { // nil in a plan
				task = action.Task
			}
			return action, err
		})
		if task != nil && f.wait {
			a.showStoreMounts(ctx, c, &s)
		}
		if err != nil && task != nil && in.Store != nil {
			err = errors.Join(err, undoAttach(ctx, c, s.Name, have))
		}
		return err
	})
	f.flags(cmd)
	storeFlags(cmd, &s)
	cmd.Flags().StringVar(&keyFile, "recovery-key", "", "file with the store's recovery key")
	cmd.Flags().BoolVar(&in.TakeOver, "take-over", false, "take exclusive write access to the store")
	_ = cmd.MarkFlagRequired("recovery-key")
	return cmd
}

// movedStore applies the flags to a known store; nil: they change nothing.
func movedStore(have api.BackupStore, flags *api.BackupStore) *api.BackupStore {
	moved := have
	moved.URL = cmp.Or(flags.URL, have.URL)
	if flags.URL != "" {
		moved.NFS = flags.NFS
		moved.SMB = flags.SMB
	}
	if flags.URL != "" || len(flags.MountOptions) > 0 {
		moved.MountOptions = flags.MountOptions
	}
	if have.SMB != "" && moved.SMB == "" {
		moved.Credential = ""
	}
	if moved.Directory() != have.Directory() { // the settings of one kind of location are invalid for the other
		moved.Node = ""
		moved.Credential = ""
		moved.PruneCredential = ""
		moved.Region = ""
		moved.Lock = 0
	}
	moved.Node = cmp.Or(flags.Node, moved.Node)
	moved.Credential = cmp.Or(flags.Credential, moved.Credential)
	moved.PruneCredential = cmp.Or(flags.PruneCredential, moved.PruneCredential)
	moved.Region = cmp.Or(flags.Region, moved.Region)
	moved.Lock = cmp.Or(flags.Lock, moved.Lock)
	moved.ScrubEvery = cmp.Or(flags.ScrubEvery, moved.ScrubEvery)
	moved.Compression = cmp.Or(flags.Compression, moved.Compression)
	sameLocation := moved.URL == have.URL && moved.Node == have.Node && moved.Region == have.Region
	sameAccess := moved.Credential == have.Credential && moved.PruneCredential == have.PruneCredential
	sameShare := moved.NFS == have.NFS && moved.SMB == have.SMB && slices.Equal(moved.MountOptions, have.MountOptions)
	sameSettings := moved.Lock == have.Lock && moved.Compression == have.Compression && moved.ScrubEvery == have.ScrubEvery
	if sameLocation && sameShare && sameAccess && sameSettings {
		return nil
	}
	return &moved
}

// undoAttach removes a new store that could not be opened, or gives a known one its former settings. before may be nil.
func undoAttach(ctx context.Context, c *client.Client, name string, before *storeRow) error {
	row, _ := backupStores().get(ctx, c, "", name, client.ReadOptions{}) // the caller reports the first failure
	switch {
	case row == nil || row.State.Error == "" || row.State.Writable():
		return nil
	case before != nil:
		former := before.BackupStore
		former.Modified = row.Modified
		former.RecoveryKeys = row.RecoveryKeys
		former.RetiredKeys = row.RetiredKeys
		_, err := client.Resource[api.BackupStore](c, api.KindBackupStore).Put(ctx, &former)
		return err
	case row.State.Generation == 0:
		return backupStores().remove(ctx, c, "", name)
	}
	return nil
}
