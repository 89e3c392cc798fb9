package backup

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"sync"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/backupstore"
)

const (
	compareBytes       = 256 << 10          // a block of a store
	compareWindowBytes = 128 * compareBytes // a round waits for at most one window of a verification
	roomCheckBytes     = 256 << 20          // written between two checks of a pool's free space
)

// patch is the writes that make a volume equal to a stored disk, followed by zeros if the volume is larger.
type patch struct {
	source *backupstore.Reader
	ranges []plugins.Range
	blank  bool // the volume has never held another point
}

func (p patch) apply(ctx context.Context, w io.WriterAt) error {
	if p.blank {
		return p.source.CopyTo(ctx, w, nil)
	}
	zeros := make([]byte, compareBytes)
	for _, r := range p.ranges {
		if err := p.source.UpdateRange(ctx, w, nil, r); err != nil {
			return err
		}
		end := r.Offset + r.Length
		for at := max(r.Offset, p.source.Size()); at < end; at += compareBytes {
			if _, err := w.WriteAt(zeros[:min(compareBytes, end-at)], at); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// dataBytes is the size of the writes that are not zeros.
func (p patch) dataBytes(ctx context.Context) (sum int64, _ error) {
	for _, r := range p.ranges {
		parts, err := p.source.Allocated(ctx, r)
		if err != nil {
			return 0, err
		}
		for _, part := range parts {
			sum += part.Length
		}
	}
	return sum, nil
}

// compareDisks lists the blocks in which two disks differ. The smaller one counts as padded with zeros. Common holes are not read.
func compareDisks(ctx context.Context, a, b plugins.DiskView) (ranges []plugins.Range, _ error) {
	for start := int64(0); start < max(a.Size(), b.Size()); start += compareWindowBytes {
		found, err := compareWindow(ctx, start, a, b)
		if err != nil {
			return nil, err
		}
		ranges = append(ranges, found...)
	}
	return ranges, nil
}

// compareWindow is compareDisks for the window at start.
func compareWindow(ctx context.Context, start int64, a, b plugins.DiskView) (ranges []plugins.Range, _ error) {
	used, err := usedBlocks(ctx, start, a, b)
	if err != nil || !slices.Contains(used, true) {
		return nil, err
	}
	size := max(a.Size(), b.Size())
	ofA := make([]byte, compareBytes)
	ofB := make([]byte, compareBytes)
	for i := range used {
		if !used[i] {
			continue
		}
		at := start + int64(i)*compareBytes
		if err := readPadded(a, ofA, at); err != nil {
			return nil, err
		}
		if err := readPadded(b, ofB, at); err != nil {
			return nil, err
		}
		if !bytes.Equal(ofA, ofB) {
			ranges = append(ranges, plugins.Range{Offset: at, Length: min(compareBytes, size-at)})
		}
	}
	return ranges, nil
}

// usedBlocks says for each block of the window at start whether one of the disks may have data in it.
func usedBlocks(ctx context.Context, start int64, disks ...plugins.DiskView) ([]bool, error) {
	used := make([]bool, compareWindowBytes/compareBytes)
	for _, disk := range disks {
		if start >= disk.Size() {
			continue
		}
		ranges, err := disk.Allocated(ctx, plugins.Range{Offset: start, Length: min(compareWindowBytes, disk.Size()-start)})
		if err != nil {
			return nil, err
		}
		for _, r := range ranges {
			end := min(r.Offset+r.Length-start, compareWindowBytes)
			for i := max(0, r.Offset-start) / compareBytes; i*compareBytes < end; i++ {
				used[i] = true
			}
		}
	}
	return used, ctx.Err()
}

func readPadded(disk plugins.DiskView, p []byte, offset int64) error {
	length := int(max(0, min(int64(len(p)), disk.Size()-offset)))
	clear(p[length:])
	if length == 0 {
		return nil
	}
	if n, err := disk.ReadAt(p[:length], offset); n < length {
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return nil
}

type discardedWrites struct{}

// WriteAt implements io.WriterAt.
func (discardedWrites) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }

// checkedWriter checks the free space during a long write, because guests and other rounds fill the same pool.
type checkedWriter struct {
	to    io.WriterAt
	check func(neededBytes int64) error

	mu             sync.Mutex
	uncheckedBytes int64
}

// WriteAt implements io.WriterAt.
func (w *checkedWriter) WriteAt(p []byte, offset int64) (int, error) {
	if err := w.admit(p); err != nil {
		return 0, err
	}
	return w.to.WriteAt(p, offset)
}

func (w *checkedWriter) admit(p []byte) error {
	if bytes.Count(p, []byte{0}) == len(p) { // zeros free space
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uncheckedBytes += int64(len(p))
	if w.uncheckedBytes < roomCheckBytes {
		return nil
	}
	if err := w.check(int64(len(p))); err != nil {
		return err
	}
	w.uncheckedBytes = 0
	return nil
}
