package ranges_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/plugins"
)

const unit = 3000

var anyRanges = rapid.SliceOfN(rapid.Custom(func(t *rapid.T) plugins.Range {
	return plugins.Range{Offset: unit * rapid.Int64Range(0, 55).Draw(t, "offset"), Length: unit * rapid.Int64Range(1, 8).Draw(t, "length")}
}), 0, 12)

// bitsOf has one bit for each unit.
func bitsOf(list []plugins.Range) (bits uint64) {
	for _, r := range list {
		bits |= (1<<(r.Length/unit) - 1) << (r.Offset / unit)
	}
	return bits
}

func TestCoverNeverOmitsARange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		given := anyRanges.Draw(t, "given")
		limit := rapid.IntRange(1, 12).Draw(t, "limit")
		cover := ranges.Cover(given, limit)
		if len(cover) > limit || bitsOf(given)&^bitsOf(cover) != 0 || len(given) <= limit && bitsOf(given) != bitsOf(cover) {
			t.Fatalf("got %v", cover)
		}
	})
}

func TestPartitionAndPiecesHaveEachByteOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		list := ranges.Cover(anyRanges.Draw(t, "list"), 12)
		other := ranges.Cover(anyRanges.Draw(t, "other"), 12)
		inside, outside := ranges.Partition(list, other)
		if bitsOf(inside) != bitsOf(list)&bitsOf(other) || bitsOf(outside) != bitsOf(list)&^bitsOf(other) {
			t.Fatalf("inside: %v, outside: %v", inside, outside)
		}
		pieces := slices.Collect(ranges.Pieces(append(inside, outside...), 2*unit))
		if bitsOf(pieces) != bitsOf(list) || ranges.Bytes(pieces) != ranges.Bytes(list) {
			t.Fatalf("pieces: %v", pieces)
		}
	})
}
