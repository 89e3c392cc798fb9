package api

import (
	"cmp"
	"slices"
	"strings"
)

// SalvageRangesMax is how many ranges a replica lists. With more, the last one spans all the others.
const SalvageRangesMax = 1000

// Salvage says how a disk that was restored from a damaged backup differs from the original.
type Salvage struct {
	CopiedBytes int64       `json:"copied_bytes,omitzero"` // damaged, and taken from a copy in another store
	ZeroedBytes int64       `json:"zeroed_bytes,omitzero"` // lost, and replaced by zeros
	Zeroed      []ByteRange `json:"zeroed,omitzero"`       // where, in ascending order
	Note        string      `json:"note,omitzero"`         // other losses, and copies that could not be used
}

// ByteRange is a part of a disk.
type ByteRange struct {
	OffsetBytes int64 `json:"offset_bytes"`
	LengthBytes int64 `json:"length_bytes"`
}

// End is the offset after the range.
func (r ByteRange) End() int64 { return r.OffsetBytes + r.LengthBytes }

// Empty reports whether no damage was found.
func (s *Salvage) Empty() bool { return s.CopiedBytes == 0 && s.ZeroedBytes == 0 && s.Note == "" }

// Append adds the result for a later part of the disk.
func (s *Salvage) Append(later Salvage) {
	s.CopiedBytes += later.CopiedBytes
	s.ZeroedBytes += later.ZeroedBytes
	s.Note = cmp.Or(later.Note, s.Note)
	for _, r := range later.Zeroed {
		if last := len(s.Zeroed) - 1; last >= 0 && s.Zeroed[last].End() == r.OffsetBytes {
			s.Zeroed[last].LengthBytes += r.LengthBytes
		} else {
			s.Zeroed = append(s.Zeroed, r)
		}
	}
}

// Bounded returns the result with at most SalvageRangesMax ranges, which still cover all lost data.
func (s *Salvage) Bounded() Salvage {
	out := *s
	out.Note = CleanText(s.Note, TextLengthMax)
	if len(s.Zeroed) > SalvageRangesMax {
		out.Zeroed = slices.Clone(s.Zeroed[:SalvageRangesMax])
		last := &out.Zeroed[SalvageRangesMax-1]
		last.LengthBytes = s.Zeroed[len(s.Zeroed)-1].End() - last.OffsetBytes
	}
	return out
}

// Summary describes the result in one line, without the ranges.
func (s *Salvage) Summary() string {
	var parts []string
	if s.ZeroedBytes > 0 {
		parts = append(parts, FormatSize(s.ZeroedBytes)+" lost and replaced by zeros")
	}
	if s.CopiedBytes > 0 {
		parts = append(parts, FormatSize(s.CopiedBytes)+" recovered from a copy in another store")
	}
	if s.Note != "" {
		parts = append(parts, s.Note)
	}
	return "salvaged: " + strings.Join(parts, "; ")
}
