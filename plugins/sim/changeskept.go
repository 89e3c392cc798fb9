package sim

import (
	"context"
	"slices"

	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/internal/lib/thin"
	"github.com/debvisor/debvisor/plugins"
)

// A simulated view has all blocks. Like QEMU's, it refuses those that its reader has given up.

var _ plugins.ReleasingView = (*diskView)(nil)

// Release implements plugins.ReleasingView.
func (v *diskView) Release(_ context.Context, list []plugins.Range) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.released = mergeRanges(slices.Concat(v.released, list))
}

// releasedFrom returns the released ranges that end after an offset.
func (v *diskView) releasedFrom(offset int64) []plugins.Range {
	v.mu.Lock()
	defer v.mu.Unlock()
	first, _ := slices.BinarySearchFunc(v.released, offset, func(r plugins.Range, offset int64) int {
		if ranges.End(r) > offset {
			return 1
		}
		return -1
	})
	return v.released[first:]
}

// omitted lists the parts of a range that lie in blocks without a change, if the capture keeps only the others.
func (v *diskView) omitted(ctx context.Context, within plugins.Range) ([]plugins.Range, error) {
	if v.keptBlockBytes == 0 || v.untracked != "" {
		return nil, nil
	}
	widen := func(r plugins.Range) plugins.Range {
		start := r.Offset / v.keptBlockBytes * v.keptBlockBytes
		end := (ranges.End(r) + v.keptBlockBytes - 1) / v.keptBlockBytes * v.keptBlockBytes
		return plugins.Range{Offset: start, Length: end - start}
	}
	within.Length = min(within.Length, v.size-within.Offset)
	changed, err := v.Changed(ctx, widen(within))
	for i, r := range changed {
		changed[i] = widen(r)
	}
	return thin.Holes(within, mergeRanges(changed)), err
}

// checkKept refuses a read of blocks that were omitted or released.
func (v *diskView) checkKept(r plugins.Range) error {
	omitted, err := v.omitted(context.Background(), r)
	released := v.releasedFrom(r.Offset)
	if len(omitted) > 0 || len(released) > 0 && released[0].Offset < ranges.End(r) {
		return plugins.ErrNotKept
	}
	return err
}

// Allocated implements plugins.DiskView.
func (v *diskView) Allocated(ctx context.Context, within plugins.Range) ([]plugins.Range, error) {
	if len(v.releasedFrom(within.Offset)) > 0 {
		return nil, plugins.ErrNotKept
	}
	omitted, err := v.omitted(ctx, within)
	if err != nil {
		return nil, err
	}
	used, err := v.used(within, v.now)
	return mergeRanges(append(used, omitted...)), err
}
