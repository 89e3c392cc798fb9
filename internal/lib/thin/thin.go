// Package thin lets work on a disk follow its data instead of its size.
package thin

import (
	"context"
	"io"
	"iter"

	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/plugins"
)

// QueryBytes is the part of a disk that one query for ranges should cover. It bounds the size and the duration of the answer.
// It fits into four NBD requests, and is a whole number of a backup's leaves.
const QueryBytes = 16<<30 - 256<<20

const zerosBytes = 256 << 10 // of one write to a target that has no faster way

// Split divides a range into parts of at most partBytes.
func Split(r plugins.Range, partBytes int64) iter.Seq[plugins.Range] {
	return ranges.Pieces([]plugins.Range{r}, partBytes)
}

// Holes lists the parts of a range that are outside the sorted ranges with data.
func Holes(within plugins.Range, data []plugins.Range) []plugins.Range {
	_, holes := ranges.Partition([]plugins.Range{within}, data)
	return holes
}

// Zero makes ranges of w read as zeros. If w has the methods Allocated and WriteZeros of an NBD client, it leaves the holes alone
// and sends no zeros.
func Zero(ctx context.Context, w io.WriterAt, list ...plugins.Range) error {
	phase := progress.Begin(ctx, "", 0) // a thick volume has to write them
	defer phase.End()
	for _, r := range list {
		for part := range Split(r, QueryBytes) {
			data, err := allocated(ctx, w, part)
			if err != nil {
				return err
			}
			if err := writeZeros(ctx, w, data); err != nil {
				return err
			}
			phase.Add(part.Length)
		}
	}
	return nil
}

func allocated(ctx context.Context, w io.WriterAt, within plugins.Range) ([]plugins.Range, error) {
	type sparse interface {
		Allocated(context.Context, plugins.Range) ([]plugins.Range, error)
	}
	if disk, ok := w.(sparse); ok {
		return disk.Allocated(ctx, within)
	}
	return []plugins.Range{within}, nil
}

func writeZeros(ctx context.Context, w io.WriterAt, list []plugins.Range) error {
	type zeroer interface {
		WriteZeros(context.Context, ...plugins.Range) error
	}
	if disk, ok := w.(zeroer); ok {
		return disk.WriteZeros(ctx, list...)
	}
	zeros := make([]byte, zerosBytes)
	for _, r := range list {
		for part := range Split(r, zerosBytes) {
			if err := ctx.Err(); err != nil {
				return err
			}
			if _, err := w.WriteAt(zeros[:part.Length], part.Offset); err != nil {
				return err
			}
		}
	}
	return nil
}
