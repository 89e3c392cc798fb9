package sparse

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/plugins"
)

// rangesMax bounds the memory for a fragmented disk, at 16 bytes a range.
const rangesMax = 1 << 20

// Ranges collects parts of a disk, in any order. If they are too many, it also includes the smallest gaps between them.
type Ranges struct {
	list     []plugins.Range
	gapBytes int64
}

// Add includes a range.
func (r *Ranges) Add(one plugins.Range) {
	r.list = append(r.list, one)
	if len(r.list) < rangesMax {
		return
	}
	for len(r.List()) > rangesMax/2 {
		r.gapBytes = max(2*r.gapBytes, 4096)
	}
}

// List returns the ranges in ascending order and without overlaps. The result is valid until the next Add.
func (r *Ranges) List() []plugins.Range {
	slices.SortFunc(r.list, func(a, b plugins.Range) int { return cmp.Compare(a.Offset, b.Offset) })
	merged := r.list[:0]
	for _, next := range r.list {
		last := len(merged) - 1
		if last < 0 || next.Offset > end(merged[last])+r.gapBytes {
			merged = append(merged, next)
			continue
		}
		merged[last].Length = max(merged[last].Length, end(next)-merged[last].Offset)
	}
	r.list = merged
	return merged
}

// Bytes is the total length of List.
func (r *Ranges) Bytes() (total int64) {
	for _, one := range r.List() {
		total += one.Length
	}
	return total
}

func end(r plugins.Range) int64 { return r.Offset + r.Length }
