package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/backupstore"
)

// extraction reads a store without a cluster.
type extraction struct {
	url, region, keyFile, out string
}

// storedBackup is a manifest in a store.
type storedBackup struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
	Time   string `json:"time"`

	manifest *backupstore.Manifest
	repo     *backupstore.Repo
}

func extractCommand(a *app) *cobra.Command {
	var e extraction
	cmd := &cobra.Command{Use: "extract [NAME]", Short: "Write the disks of a backup to raw files, without a cluster",
		Long: `Reads a backup directly from its store, and writes DIR/DISK.raw for each disk,
and DIR/vm.json. It needs only the store and its recovery key. Without NAME, it
lists the backups in the store. The name "cluster" selects the newest backup of
the cluster's own state.

For S3, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.`,
		Example: "  debvisor backup extract nightly --url /srv/backups \\\n    --recovery-key vault.key --out web",
		Args:    cobra.MaximumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && e.out == "" {
				return usage(cmd, "--out is required: name a directory for the files")
			}
			tenant := ""
			if cmd.Flags().Changed("tenant") {
				tenant = a.tenantName()
			}
			return e.run(cmd.Context(), a, tenant, strings.Join(args, ""))
		}}
	cmd.Flags().StringVar(&e.out, "out", "", "directory for the files; existing files are never overwritten")
	cmd.Flags().StringVar(&e.keyFile, "recovery-key", "", "file with the store's recovery key")
	cmd.Flags().StringVar(&e.region, "region", "", "region of the S3 bucket")
	cmd.Flags().StringVar(&e.url, "url", "", "path of the store, or s3://HOST/BUCKET")
	_ = cmd.MarkFlagRequired("url")
	_ = cmd.MarkFlagRequired("recovery-key")
	return cmd
}

func (e *extraction) run(ctx context.Context, a *app, onlyTenant, name string) error {
	key, err := readRecoveryKey(e.keyFile)
	if err != nil {
		return err
	}
	backend, err := backupstore.Connect(backupstore.Location{URL: storeURL(e.url), Region: e.region,
		Credential: os.Getenv("AWS_ACCESS_KEY_ID") + ":" + os.Getenv("AWS_SECRET_ACCESS_KEY")})
	if err != nil {
		return err
	}
	info, keys, err := backupstore.Recover(ctx, backend, key)
	if err != nil {
		return err
	}
	tenants, err := backupstore.Tenants(ctx, backend)
	if err != nil {
		return err
	}
	all, unreadable := []storedBackup{}, error(nil)
	for _, tenant := range slices.DeleteFunc(tenants, func(t string) bool { return onlyTenant != "" && t != onlyTenant }) {
		repo, err := backupstore.Open(ctx, backupstore.Config{Backend: backend, StoreID: info.ID, Tenant: tenant, Keys: keys.For(tenant)})
		if err != nil {
			return err
		}
		defer func() { _ = repo.Close() }() // it was only read
		ids, err := repo.Manifests(ctx)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if m, err := repo.Manifest(ctx, id); err != nil {
				unreadable = err
				a.notef("warning: %s", clean(err.Error()))
			} else {
				all = append(all, storedBackup{tenant, m.Name, slotText(m.Time), m, repo})
			}
		}
	}
	slices.SortStableFunc(all, func(x, y storedBackup) int { return x.manifest.Time.Compare(y.manifest.Time) })
	if name == "" {
		t := table{titles: []string{"NAME", "TENANT", "TIME"}}
		for _, b := range all {
			t.rows = append(t.rows, []string{b.Name, b.Tenant, b.Time})
		}
		return a.printTable(all, t)
	}
	b, err := chooseStored(all, name)
	if err != nil {
		return errors.Join(err, unreadable)
	}
	return e.write(ctx, a, b)
}

// chooseStored finds the newest backup with a name. all is sorted by time.
func chooseStored(all []storedBackup, name string) (storedBackup, error) {
	found := slices.DeleteFunc(slices.Clone(all), func(b storedBackup) bool { return b.Name != name })
	if len(found) == 0 && name == "cluster" {
		found = slices.DeleteFunc(all, func(b storedBackup) bool { return b.Tenant != api.BackupScopeCluster })
	}
	if len(found) == 0 {
		return storedBackup{}, api.Errorf(api.CodeNotFound, "the store has no backup %s", clean(name)).Do("omit the name to list its backups")
	}
	if slices.ContainsFunc(found, func(b storedBackup) bool { return b.Tenant != found[0].Tenant }) {
		return storedBackup{}, api.Errorf(api.CodeInvalid, "several tenants have a backup %s", name).Do("choose one with --tenant")
	}
	return found[len(found)-1], nil
}

// write creates the files of a backup. After a failure, it removes the incomplete one.
func (e *extraction) write(ctx context.Context, a *app, b storedBackup) error {
	var meta api.BackupMetadata
	if err := json.Unmarshal(b.manifest.Metadata, &meta); err != nil {
		return err
	}
	if err := os.MkdirAll(e.out, 0o700); err != nil {
		return err
	}
	p := a.progress()
	defer p.end()
	var written []string
	create := func(name string, fill func(*os.File) error) error {
		path := filepath.Join(e.out, filepath.Base(name))
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return fmt.Errorf("%w; choose another directory with --out", err)
		}
		err = fill(f)
		if err == nil {
			err = f.Sync()
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return errors.Join(err, os.Remove(path))
		}
		written = append(written, path)
		return nil
	}
	disk := func(name string, d backupstore.Disk) error {
		return create(name, func(f *os.File) error {
			if err := f.Truncate(d.SizeBytes); err != nil {
				return err
			}
			return b.repo.ReadDisk(ctx, d).CopyTo(ctx, f, func(done int64) {
				p.step("%s: %d %%", name, 10*(10*done/max(1, d.SizeBytes)))
			})
		})
	}
	var err error
	for _, d := range b.manifest.Disks { // a damaged disk does not keep the others from being written
		err = errors.Join(err, disk(d.Name+".raw", d))
	}
	stateName, textName, text := "host-state", "vm.json", []byte(meta.Passphrase)
	if meta.Definition == nil {
		stateName, textName = "cluster.backup", "cluster.passphrase"
	} else {
		text, _ = json.MarshalIndent(meta.Definition.VM, "", "  ") // it was decoded from JSON
	}
	if b.manifest.State != nil && err == nil {
		err = disk(stateName, *b.manifest.State)
	}
	if err == nil {
		err = create(textName, func(f *os.File) error {
			_, err := f.Write(append(text, '\n'))
			return err
		})
	}
	if p.end(); err != nil {
		return err
	}
	return a.result(written, "backup %s of %s is extracted: %s", clean(b.Name), b.Time, clean(strings.Join(written, ", ")))
}
