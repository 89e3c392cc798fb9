package disk

import (
	"cmp"
	"context"
	"slices"
)

// Checkpoints count sorted runs, so a change of batchRuns or ExtentBytesMax makes those of earlier copies invalid.
const (
	batchRuns = 1 << 16   // sorted at a time
	tablesMax = 1 << 19   // of the second level; enough for a VMDK of 16 TiB
	blocksMax = 1 << 25   // in a table of one level
	gapMax    = 256 << 10 // bytes between two runs that are read rather than skipped
)

// run is a part of a disk that is stored in one piece.
type run struct {
	file           *file
	at, stored     int64 // in the file; with a codec, stored is an upper bound
	offset, length int64 // on the disk
	codec          codec
	device         uint8
}

// walker lists runs, always in the same order.
type walker func(ctx context.Context, emit func(run) error) error

func plain(f *file, at, offset, length int64) run {
	return run{file: f, at: at, stored: length, offset: offset, length: length}
}

func flat(f *file, at, length int64) walker {
	return func(_ context.Context, emit func(run) error) error { return emit(plain(f, at, 0, length)) }
}

// extend adds the next run to r if it follows both in the file and on the disk.
func (r *run) extend(next run) bool {
	if r.codec != uncompressed || next.codec != uncompressed || r.file != next.file || r.device != next.device ||
		r.at+r.stored != next.at || r.offset+r.length != next.offset {
		return false
	}
	r.stored += next.stored
	r.length += next.length
	return true
}

// within cuts the runs to a size, and moves them to an offset.
func (w walker) within(offset, size int64) walker {
	return func(ctx context.Context, emit func(run) error) error {
		return w(ctx, func(r run) error {
			r.length = min(r.length, size-r.offset)
			if r.length <= 0 {
				return nil
			}
			if r.codec == uncompressed {
				r.stored = r.length
			}
			r.offset += offset
			return emit(r)
		})
	}
}

// walk lists the runs of the disk: merged, checked against their files, without holes, and at most ExtentBytesMax long.
func (m *Image) walk(ctx context.Context, emit func(run) error) error {
	var pending run
	err := m.runs.within(0, m.SizeBytes)(ctx, func(r run) error {
		if pending.extend(r) {
			return nil
		}
		err := pending.split(emit)
		pending = r
		return err
	})
	if err != nil {
		return err
	}
	return pending.split(emit)
}

func (r *run) split(emit func(run) error) error {
	limit := r.at + r.stored
	switch {
	case r.length == 0:
		return nil
	case r.at >= r.file.size(), r.codec == uncompressed && limit > r.file.size():
		return r.file.incomplete()
	case r.codec != uncompressed:
		return emit(*r)
	}
	for at := r.at; at < limit; {
		start, end, err := r.file.nextData(at, limit)
		if err != nil {
			return err
		}
		for ; start < end; start += ExtentBytesMax {
			if err := emit(plain(r.file, start, r.offset+start-r.at, min(end-start, ExtentBytesMax))); err != nil {
				return err
			}
		}
		at = end
	}
	return nil
}

// produceRuns reads a format with tables. Its position is the sum of the lengths of the runs that were read.
func (m *Image) produceRuns(ctx context.Context, q *queue) error {
	if q.from.Position > 0 && q.from.LayoutBytes != m.TransferBytes {
		q.from.Position = 0 // the file's holes are reported differently now
	}
	q.layoutBytes = m.TransferBytes
	var batch []run
	err := m.walk(ctx, func(r run) error {
		if len(batch) == batchRuns || len(batch) > 0 && batch[0].file != r.file {
			if err := q.readBatch(ctx, batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
		batch = append(batch, r)
		return nil
	})
	if err != nil {
		return err
	}
	return q.readBatch(ctx, batch)
}

func (q *queue) readBatch(ctx context.Context, batch []run) error {
	slices.SortFunc(batch, func(a, b run) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.offset, b.offset)) })
	for i := 1; i < len(batch); i++ {
		if r := &batch[i-1]; r.codec != uncompressed && batch[i].at > r.at {
			r.stored = min(r.stored, batch[i].at-r.at)
		}
	}
	for len(batch) > 0 && q.position+batch[0].length <= q.from.Position {
		q.position += batch[0].length
		batch = batch[1:]
	}
	for len(batch) > 0 {
		count, err := q.readRuns(ctx, batch)
		if err != nil {
			return err
		}
		batch = batch[count:]
	}
	return nil
}

// readRuns fills one piece with the first runs of a sorted batch, and returns their number.
func (q *queue) readRuns(ctx context.Context, batch []run) (int, error) {
	p := q.piece
	first := batch[0]
	var span int64
	for _, r := range batch {
		r.at -= first.at
		if len(p.runs) > 0 && (r.at > span+gapMax || r.at+r.stored > ExtentBytesMax || p.length+r.length > ExtentBytesMax) {
			break
		}
		span = max(span, r.at+r.stored)
		p.length += r.length
		p.runs = append(p.runs, r)
	}
	p.stored = resize(p.stored, span)
	n, err := first.file.read(ctx, p.stored, first.at, true)
	if err != nil {
		return 0, err
	}
	p.stored = p.stored[:n]
	q.position += p.length
	count := len(p.runs)
	return count, q.send(ctx)
}

// table is the place of a table of entries.
type table struct{ at, entries, entryBytes int64 }

func (t table) each(ctx context.Context, w *window, visit func(index int64, entry []byte) error) error {
	const entriesAtOnce = 1 << 16
	for index := int64(0); index < t.entries; {
		part, err := w.need(ctx, t.at+index*t.entryBytes, min(t.entries-index, entriesAtOnce)*t.entryBytes)
		if err != nil {
			return err
		}
		for ; len(part) > 0; index++ {
			if err := visit(index, part[:t.entryBytes]); err != nil {
				return err
			}
			part = part[t.entryBytes:]
		}
	}
	return nil
}

// visitor turns the entry with an index into runs.
type visitor func(index int64, entry []byte, emit func(run) error) error

// oneLevel walks a table of blocks.
func oneLevel(f *file, t table, visit visitor) walker {
	return func(ctx context.Context, emit func(run) error) error {
		if t.entries > blocksMax {
			return f.unsupported("has more than %d blocks", blocksMax)
		}
		return t.each(ctx, &window{file: f}, func(index int64, entry []byte) error { return visit(index, entry, emit) })
	}
}

// twoLevels walks a directory of tables of one shape, in the order of the file. locate returns 0 for an absent table.
func twoLevels(f *file, directory, shape table, locate func(entry []byte) int64, visit visitor) walker {
	return func(ctx context.Context, emit func(run) error) error {
		if directory.entries > tablesMax {
			return f.unsupported("has more than %d tables", tablesMax)
		}
		type place struct{ at, first int64 }
		var places []place
		w := &window{file: f, ahead: tableAhead}
		err := directory.each(ctx, w, func(index int64, entry []byte) error {
			if at := locate(entry); at != 0 {
				places = append(places, place{at, index * shape.entries})
			}
			return nil
		})
		if err != nil {
			return err
		}
		slices.SortFunc(places, func(a, b place) int { return cmp.Compare(a.at, b.at) })
		for i, p := range places {
			if i > 0 && p.at < places[i-1].at+shape.entries*shape.entryBytes {
				return f.damaged("its tables overlap")
			}
			t := table{p.at, shape.entries, shape.entryBytes}
			if err := t.each(ctx, w, func(index int64, entry []byte) error { return visit(p.first+index, entry, emit) }); err != nil {
				return err
			}
		}
		return nil
	}
}
