package plugins

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/internal/lib/writeback"
)

// ReceivedFiles is the pattern of the files that an adapter receives images into,
// in a directory of its own, to judge them.
const ReceivedFiles = ".image-*"

// RemoveReceived removes such files, which a process left that was killed while it
// received them. It is called before anything is received; a directory that is
// not there has none.
func RemoveReceived(dir string) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open the directory of received images: %w", err)
	}
	defer func() { _ = root.Close() }()
	left, err := fs.Glob(root.FS(), ReceivedFiles)
	for _, name := range left {
		err = errors.Join(err, root.Remove(name))
	}
	if err != nil {
		return fmt.Errorf("remove leftover received images: %w", err)
	}
	return nil
}

// ReceiveImage writes what r yields into an empty file and judges it as
// Storage.ImportImage says. It returns the virtual size of the disk within.
func (q QemuImg) ReceiveImage(ctx context.Context, f *os.File, image ImageSpec, r io.Reader) (virtualBytes int64, err error) {
	sum := sha256.New()
	n, err := copyWhile(ctx, io.MultiWriter(writeback.NewWriter(f), sum), io.LimitReader(r, image.SizeBytes+1))
	if err != nil {
		return 0, err
	}
	wrong := func(field, format string, args ...any) error {
		return api.Invalid(field, format, args...).On(api.KindImage, image.ID).Do("upload the complete file that matches the checksum")
	}
	switch got := hex.EncodeToString(sum.Sum(nil)); {
	case n > image.SizeBytes:
		return 0, wrong("size_bytes", "the file is larger than the expected %d bytes", image.SizeBytes)
	case n < image.SizeBytes:
		return 0, wrong("size_bytes", "the file ended after %d of %d bytes", n, image.SizeBytes)
	case got != image.SHA256:
		return 0, wrong("sha256", "checksum mismatch: got %s, expected %s", got, image.SHA256)
	}
	virtual, err := InspectImage(f, n, image.Format)
	if err == nil && image.Format == api.FormatQCOW2 {
		err = q.Compare(ctx, f.Name(), virtual)
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return 0, e.On(api.KindImage, image.ID)
	}
	return virtual, err
}

// copyWhile copies until the end, an error or the end of the context.
func copyWhile(ctx context.Context, w io.Writer, r io.Reader) (int64, error) {
	phase := progress.Begin(ctx, "", 0)
	defer phase.End()
	var total int64
	for {
		if err := ctx.Err(); err != nil {
			return total, err
		}
		n, err := io.CopyN(io.MultiWriter(w, phase), r, partPiece)
		total += n
		if errors.Is(err, io.EOF) {
			return total, nil
		}
		if err != nil {
			return total, err
		}
	}
}
