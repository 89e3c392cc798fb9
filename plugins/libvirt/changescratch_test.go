package libvirt

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestScratchFilesShareHalfOfTheFreeSpace(t *testing.T) {
	t.Parallel()
	const freeBytes, bytesPerPoll = 5 * api.GiB, 20 * api.MiB
	var space scratchSpace
	var all []*scratchFile
	free := func() int64 {
		left := int64(freeBytes)
		for _, f := range all {
			left -= f.usedBytes
		}
		return left
	}
	capture := func(disks int) (files []*scratchFile) {
		for range disks {
			files = append(files, &scratchFile{sizeBytes: freeBytes / 2})
		}
		space.add(files, free())
		all = append(all, files...)
		return files
	}
	fill := func(f *scratchFile) {
		f.enforcedBytes = space.raise(f, f.usedBytes, free())
		for f.usedBytes+bytesPerPoll <= f.limitBytes {
			f.enforcedBytes = space.raise(f, f.usedBytes+bytesPerPoll, free()-bytesPerPoll)
		}
	}
	first := capture(3)
	second := capture(1)
	fill(first[2])
	if first[2].usedBytes < 1500*api.MiB {
		t.Errorf("the only busy disk got %s", api.FormatSize(first[2].usedBytes))
	}
	for _, f := range all {
		fill(f)
	}
	if free() < freeBytes/2 {
		t.Errorf("only %s stayed free", api.FormatSize(free()))
	}
	space.remove(first)
	all = second
	fill(second[0])
	if second[0].usedBytes < 2*api.GiB {
		t.Errorf("after the other capture, the disk got %s", api.FormatSize(second[0].usedBytes))
	}
}

func TestADiskThatOutranItsLimitStartsWithMore(t *testing.T) {
	t.Parallel()
	const freeBytes = 8 * api.GiB
	var space scratchSpace
	capture := func() []*scratchFile {
		files := []*scratchFile{{node: "quiet", sizeBytes: freeBytes / 2}, {node: "busy", sizeBytes: freeBytes / 2}}
		space.add(files, freeBytes)
		for _, f := range files {
			f.enforcedBytes = f.limitBytes
		}
		return files
	}
	first := capture()
	busy := first[1]
	space.raise(busy, busy.limitBytes+api.MiB, freeBytes-busy.limitBytes)
	if !busy.outrun {
		t.Errorf("the overflow counts as a full file system: %+v", busy)
	}
	space.remove(first)

	second := capture()
	if second[0].limitBytes != 512*api.MiB || second[1].limitBytes != 3*api.GiB {
		t.Errorf("the limits are %d and %d", second[0].limitBytes, second[1].limitBytes)
	}
}
