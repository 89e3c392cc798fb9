package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/writeback"
)

func backupFilesCommand(a *app) *cobra.Command {
	var out string
	cmd := &cobra.Command{Use: "files NAME [PATH]", Short: "List or download single files in a backup",
		Long: `Lists a directory in a backup. Without PATH, it lists the file systems of the
backup's disks. With --out, it downloads a file, or a directory as a tar
archive with its ACLs and extended attributes. To restore them, unpack it as
root with: tar -xf FILE --acls --xattrs --xattrs-include='*'

The first request starts a temporary VM, so it takes longer.`,
		Example: "  debvisor backup files nightly /root-1/etc\n  debvisor backup files nightly /root-1/etc/fstab --out fstab",
		Args:    cobra.RangeArgs(1, 2), ValidArgsFunction: a.completeArgs(backups()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			path := cmp.Or(strings.Join(args[1:], ""), "/")
			read := func(w io.Writer) error { return c.ReadBackupFile(ctx, a.tenantName(), args[0], path, w) }
			switch {
			case out == "-" && a.terminal:
				return api.Invalid("--out", "would write a guest's file to the terminal").Do("name a file, or use a pipe, e.g. to less")
			case out == "-":
				return read(a.out)
			case out != "":
				return a.download(out, read)
			}
			list, err := c.BackupFiles(ctx, a.tenantName(), args[0], path)
			if err != nil {
				return err
			}
			if list.Truncated {
				a.notef("warning: only %d entries are listed; download the directory with --out to get all", len(list.Files))
			}
			return a.printTable(list, backupFilesTable(list))
		})}
	cmd.Flags().StringVar(&out, "out", "", "download to this new file, or to standard output with -")
	return cmd
}

func backupFilesTable(list *api.BackupFiles) table {
	t := table{titles: []string{"NAME", "TYPE", "SIZE", "MODIFIED", "DETAILS"}, keep: []bool{true, true, true, true}, wrap: true}
	for _, f := range list.Files {
		size := ""
		if f.Type == api.FileRegular {
			size = api.FormatSize(f.SizeBytes)
		}
		t.rows = append(t.rows, []string{clean(f.Name), clean(f.Type), dash(size), dash(timeOrNone(f.ModifiedAt)), dash(clean(f.Detail))})
	}
	return t
}

// download creates the file out only once it is complete, and never replaces one.
func (a *app) download(out string, read func(io.Writer) error) error {
	size, err := saveNewFile(out, read)
	if err != nil {
		return err
	}
	return a.result(map[string]any{"file": out, "size_bytes": size}, "wrote %s to %s", api.FormatSize(size), clean(out))
}

// saveNewFile creates a file with mode 0600 once read has succeeded, and returns its size.
func saveNewFile(out string, read func(io.Writer) error) (int64, error) {
	if _, err := os.Lstat(out); err == nil {
		return 0, api.Errorf(api.CodeConflict, "%s already exists", clean(out)).Do("name another file with --out")
	}
	f, err := os.CreateTemp(filepath.Dir(out), ".debvisor-download-*")
	if err != nil {
		return 0, fmt.Errorf("create the file for --out: %w", err)
	}
	defer func() { _ = os.Remove(f.Name()) }()
	err = read(writeback.NewWriter(f))
	size, seekErr := f.Seek(0, io.SeekCurrent)
	if err := cmp.Or(err, seekErr, f.Sync(), f.Close()); err != nil {
		return 0, err
	}
	// Reserving the name works on file systems without hard links too.
	reserved, err := os.OpenFile(out, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // #nosec G304 -- the user names it
	if err != nil {
		return 0, err
	}
	if err := reserved.Close(); err != nil {
		_ = os.Remove(out)
		return 0, err
	}
	if err := os.Rename(f.Name(), out); err != nil {
		_ = os.Remove(out)
		return 0, err
	}
	return size, nil
}
