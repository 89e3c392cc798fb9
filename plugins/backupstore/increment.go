package backupstore

import (
	"context"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/plugins"
)

// rangesOf lists the ranges of a leaf that may have changed, and those that may hold data. An incremental backup avoids asking
// for the allocation, which ZFS can only find out by reading the whole volume.
func (w *diskWriter) rangesOf(ctx context.Context, within plugins.Range, hasParent bool) (changed, allocated []plugins.Range, err error) {
	changed = []plugins.Range{within}
	if hasParent {
		changed, err = w.view.Changed(ctx, within)
		if err != nil {
			return nil, nil, fmt.Errorf("list the changed ranges of the disk: %w", err)
		}
	}
	if view, ok := w.view.(plugins.IncrementalView); ok && hasParent && !w.options.Full {
		allocated, err = view.MayHoldData(ctx, within)
	} else {
		allocated, err = w.view.Allocated(ctx, within)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("list the allocated ranges of the disk: %w", err)
	}
	return changed, allocated, nil
}

// patches reports whether the unchanged part of a changed block comes from the store instead of the disk.
func (w *diskWriter) patches() bool {
	view, incremental := w.view.(plugins.IncrementalView)
	_, billed := w.r.cfg.Backend.(*bucket)
	return incremental && view.ChangesWereRead() && !w.options.Full && !w.options.DistantStore && !billed
}

// avoidsPrefetch reports whether the blocks of a leaf are read in descending order. After ascending reads, ZFS prefetches about
// as much again, which is wasted unless the whole leaf has changed.
func (w *diskWriter) avoidsPrefetch(within plugins.Range, changed []plugins.Range) bool {
	view, incremental := w.view.(plugins.IncrementalView)
	return incremental && view.ChangesWereRead() && !w.options.Full && !slices.Contains(changed, within)
}

// patchAndStore builds a block from its earlier content and the ranges that changed. If the store cannot supply that
// content, the whole block is read from the disk.
func (w *diskWriter) patchAndStore(ctx context.Context, block plugins.Range, earlier blockName, changed, allocated []plugins.Range) (
	blockName, error) {
	if len(changed) == 0 || intersection(changed[0], block) == block {
		return w.readAndStore(ctx, block, allocated)
	}
	s := w.r.scratch.Get().(*scratch)
	defer w.r.scratch.Put(s)
	content := s.plain[:block.Length]
	clear(content)
	if !earlier.hole() {
		copies, err := w.r.index.copies(earlier)
		if err != nil {
			return blockName{}, err
		}
		stored, ok, err := w.r.readAny(ctx, copies, s)
		if err != nil {
			return blockName{}, err
		}
		if !ok || len(stored) != len(content) {
			return w.readAndStore(ctx, block, allocated)
		}
		copy(content, stored)
	}
	for _, part := range changed {
		part = intersection(part, block)
		if err := w.read(content[part.Offset-block.Offset:][:part.Length], part, allocated); err != nil {
			return blockName{}, err
		}
	}
	return w.store(ctx, content, 0, s)
}

// intersection takes ranges that overlap.
func intersection(a, b plugins.Range) plugins.Range {
	start := max(a.Offset, b.Offset)
	return plugins.Range{Offset: start, Length: min(a.Offset+a.Length, b.Offset+b.Length) - start}
}
