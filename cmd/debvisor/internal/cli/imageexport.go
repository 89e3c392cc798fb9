package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/writeback"
)

// partSuffix names a file that is not complete.
const partSuffix = ".part"

func exportImageCommand(a *app) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "export NAME --out FILE", Short: "Download an image to a file",
		Long: `Downloads an image from any node that has it, and verifies the checksum. The
file appears only when it is complete. An interrupted export resumes from
FILE` + partSuffix + " when you run the command again.",
		Example: "  debvisor image export golden --out golden.qcow2",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(images()),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clientWith(uploadTimeout)
			if err != nil {
				return err
			}
			image, err := exportableImage(cmd.Context(), c, a.tenantName(), args[0])
			if err != nil {
				return err
			}
			if err := a.receiveImage(cmd.Context(), c, image, file); err != nil {
				return err
			}
			return a.result(image, "image %s was exported to %s", clean(image.Name), file)
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "file to write; it must not exist")
	requiredOutForFlag(cmd, "file")
	return cmd
}

// receiveImage downloads an image into a file that does not exist yet.
func (a *app) receiveImage(ctx context.Context, c *client.Client, image *api.Image, file string) (err error) {
	if _, err := os.Lstat(file); !errors.Is(err, os.ErrNotExist) {
		return api.Invalid("file", "%s already exists", file).Do("choose another file name, or remove the file")
	}
	part, err := os.OpenFile(file+partSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("write image: %w", err)
	}
	p := a.progress()
	defer p.end()
	paced := struct {
		io.ReadSeeker
		io.Writer
	}{part, writeback.NewWriter(part)}
	err = c.DownloadImage(ctx, image, paced, func(done, total int64) { p.bytes("download "+image.Name, done, total) })
	if code := api.CodeOf(err); code == api.CodeInvalid || code == api.CodeConflict || errors.Is(err, writeback.ErrFlush) {
		err = errors.Join(err, part.Close(), os.Remove(file+partSuffix)) // it is the beginning of something else, or damaged
		return err
	}
	if err = errors.Join(err, part.Sync(), part.Close()); err != nil {
		return fmt.Errorf("%w; run the command again to resume", err)
	}
	return os.Rename(file+partSuffix, file)
}
