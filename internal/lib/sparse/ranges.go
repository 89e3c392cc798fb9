package sparse

import (
	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/plugins"
)

// rangesMax bounds the memory for a fragmented disk, at 16 bytes a range.
const rangesMax = 1 << 19

// Ranges collects parts of a disk, in any order. If they are too many, it also includes the smallest gaps between them.
type Ranges struct{ list []plugins.Range }

// Add includes a range.
func (r *Ranges) Add(one plugins.Range) {
	r.list = append(r.list, one)
	if len(r.list) >= 2*rangesMax {
		r.list = r.List()
	}
}

// List returns the ranges in ascending order and without overlaps.
func (r *Ranges) List() []plugins.Range { return ranges.Cover(r.list, rangesMax) }

// Bytes is the total length of List.
func (r *Ranges) Bytes() int64 { return ranges.Bytes(r.List()) }
