// Package ranges computes with lists of disk ranges. Except for the input of Cover, a list is in ascending order and has no overlaps.
package ranges

import (
	"cmp"
	"iter"
	"slices"

	"github.com/debvisor/debvisor/plugins"
)

// End is the offset after a range.
func End(r plugins.Range) int64 { return r.Offset + r.Length }

// Bytes is the total length of a list.
func Bytes(list []plugins.Range) (total int64) {
	for _, r := range list {
		total += r.Length
	}
	return total
}

// Cover returns a list of at most limit ranges that includes all given ones. To meet the limit, it also includes the smallest gaps.
func Cover(unordered []plugins.Range, limit int) []plugins.Range {
	list := slices.Clone(unordered)
	slices.SortFunc(list, func(a, b plugins.Range) int { return cmp.Compare(a.Offset, b.Offset) })
	list = join(list, 0)
	for gap := int64(4096); len(list) > max(limit, 1); gap *= 2 {
		list = join(list, gap)
	}
	return list
}

// join merges, in place, the ranges that are at most gap apart.
func join(list []plugins.Range, gap int64) []plugins.Range {
	joined := list[:0]
	for _, r := range list {
		last := len(joined) - 1
		if last < 0 || r.Offset-End(joined[last]) > gap {
			joined = append(joined, r)
			continue
		}
		joined[last].Length = max(joined[last].Length, End(r)-joined[last].Offset)
	}
	return joined
}

// Partition divides a list into the parts that are inside another list, and those that are outside it.
func Partition(list, other []plugins.Range) (inside, outside []plugins.Range) {
	for _, r := range list {
		for at := r.Offset; at < End(r); {
			for len(other) > 0 && End(other[0]) <= at {
				other = other[1:]
			}
			part := plugins.Range{Offset: at, Length: End(r) - at}
			switch {
			case len(other) == 0:
				outside = append(outside, part)
			case other[0].Offset > at:
				part.Length = min(part.Length, other[0].Offset-at)
				outside = append(outside, part)
			default:
				part.Length = min(part.Length, End(other[0])-at)
				inside = append(inside, part)
			}
			at = End(part)
		}
	}
	return inside, outside
}

// Pieces yields a list in parts of at most lengthMax bytes.
func Pieces(list []plugins.Range, lengthMax int64) iter.Seq[plugins.Range] {
	return func(yield func(plugins.Range) bool) {
		for _, r := range list {
			for at := r.Offset; at < End(r); at += lengthMax {
				if !yield(plugins.Range{Offset: at, Length: min(lengthMax, End(r)-at)}) {
					return
				}
			}
		}
	}
}
