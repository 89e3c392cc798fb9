package lifecycle_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/thin"
	"github.com/debvisor/debvisor/plugins"
)

// The model holds only three windows of the large disk, one after the other: its start, the bytes around 4 GiB, and its end with
// any growth. They have 1 MiB at first. All other bytes must be zeros. Offsets of the model count in these windows.
const (
	largeDisk  = "log"
	largeBytes = 2 * api.TiB

	clusterBytes = 64 << 10 // of qcow2, which ignores smaller discards
)

// diskSize is the real size of a disk.
type diskSize int64

func (g *guest) sizeOf(disk string) diskSize {
	if disk == largeDisk {
		return diskSize(largeBytes - mib + int64(len(g.disks[disk])))
	}
	return diskSize(len(g.disks[disk]))
}

func (s diskSize) windows() []plugins.Range {
	if int64(s) < largeBytes {
		return []plugins.Range{{Length: int64(s)}}
	}
	const tail = largeBytes - mib/4
	return []plugins.Range{{Length: mib / 4}, {Offset: 4*api.GiB - mib/4, Length: mib / 2}, {Offset: tail, Length: int64(s) - tail}}
}

// locate lists the parts of the disk that a range of the model stands for.
func (s diskSize) locate(offset, length int) (parts []plugins.Range) {
	for _, window := range s.windows() {
		from := int64(max(0, offset))
		to := min(window.Length, int64(offset+length))
		if from < to {
			parts = append(parts, plugins.Range{Offset: window.Offset + from, Length: to - from})
		}
		offset -= int(window.Length)
	}
	return parts
}

// scatter divides a write to the model into writes to the disk.
func (s diskSize) scatter(offset int, data []byte, write func(offset int64, data []byte)) {
	for _, part := range s.locate(offset, len(data)) {
		write(part.Offset, data[:part.Length])
		data = data[part.Length:]
	}
}

// gather reads the windows of a disk, and checks that its other allocated ranges are zeros.
func (s diskSize) gather(disk io.ReaderAt, allocated func(within plugins.Range) []plugins.Range) (data []byte) {
	read := func(r plugins.Range) []byte {
		if r.Length > 64*mib {
			fail("a disk is no longer sparse", "it has data in %+v", r)
		}
		part := make([]byte, r.Length)
		_, err := disk.ReadAt(part, r.Offset)
		check(err)
		return part
	}
	for _, gap := range thin.Holes(plugins.Range{Length: int64(s)}, s.windows()) {
		for _, r := range allocated(gap) {
			if part := read(r); bytes.Count(part, []byte{0}) < len(part) {
				fail("a disk has bytes that nobody wrote", "in %+v, near %q", r, blockNumber.Find(part))
			}
		}
	}
	for _, window := range s.windows() {
		data = append(data, read(window)...)
	}
	return data
}

// readRaw is gather for a sparse file.
func readRaw(path string) []byte {
	f, err := os.Open(path)
	check(err)
	defer func() { check(f.Close()) }()
	info, err := f.Stat()
	check(err)
	return diskSize(info.Size()).gather(f, func(within plugins.Range) []plugins.Range { return allocatedIn(f, within) })
}

func allocatedIn(f *os.File, within plugins.Range) (ranges []plugins.Range) {
	end := within.Offset + within.Length
	for at := within.Offset; ; {
		start, err := f.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || start >= end {
			return ranges
		}
		check(err)
		at, err = f.Seek(start, unix.SEEK_HOLE)
		check(err)
		ranges = append(ranges, plugins.Range{Offset: start, Length: min(at, end) - start})
	}
}

func (w *world) discard() {
	g := pick(w, w.guests, running)
	if g == nil {
		return
	}
	disk := pick(w, g.disks.names())
	clusters := len(g.disks[disk]) / clusterBytes
	first := w.random.IntN(clusters)
	w.discardIn(g, disk, first*clusterBytes, (1+w.random.IntN(clusters-first))*clusterBytes)
}

// discardIn discards a range of the model together with the gaps between its windows, as fstrim would.
func (w *world) discardIn(g *guest, disk string, offset, length int) {
	g.remember()
	defer g.rememberAfter(byGuest)
	parts := g.sizeOf(disk).locate(offset, length)
	last := parts[len(parts)-1]
	r := plugins.Range{Offset: parts[0].Offset, Length: last.Offset + last.Length - parts[0].Offset}
	w.note("# vm %s discards %d bytes of disk %s at %d", g.name, r.Length, disk, r.Offset)
	eventually(func() { w.domainOf(g).discard(disk, r) })
	for _, part := range parts { // Linux ends a request one sector before each 4 GiB, so qcow2 has kept that cluster
		eventually(func() { w.domainOf(g).discard(disk, part) })
	}
	g.disks[disk] = slices.Clone(g.disks[disk])
	clear(g.disks[disk][offset:][:length])
}

// useLargeDisk takes the large disk through every operation on disks, while it has a backup. With local disks, it also has a standby.
func (w *world) useLargeDisk() {
	g := pick(w, w.guests, w.atHome, unreplicated, movable, func(g *guest) bool { return g.disks[largeDisk] != nil })
	if g == nil {
		return
	}
	w.setPower(g, true)
	w.backUpGuest(g)
	if w.allLocal(g) {
		w.setStandby(g, automatic)
	}
	for _, event := range w.largeDiskEvents(g) {
		w.setPower(g, true)
		w.writeToDisk(g, largeDisk, w.noise(len(g.disks[largeDisk])))
		event()
		eventually(w.checkIdle)
		w.checkDisks(g)
		w.checkNothingIsGone() // it also lists the snapshot for the rollback
	}
}

func (w *world) largeDiskEvents(g *guest) []func() {
	r := g.region
	copyWholeDisks := func() {
		if !hasStandby(g) {
			w.only(g, w.migrate)()
			return
		}
		w.checkStandby(g)
		for _, third := range r.others(w.hostOf(g), r.Node(g.standbyStatus().Node)) {
			if slices.Contains(r.hosts, third) {
				w.prepareMigration(g)
				w.run(r, "vm migrate %s --copy-storage --to %s", g.name, third.Name)
			}
		}
	}
	stopped := func(event func()) func() {
		return func() {
			w.setPower(g, false)
			event()
		}
	}
	return []func(){
		w.only(g, w.snapshot), w.only(g, w.rollBack), w.only(g, w.migrateOntoStandby), copyWholeDisks,
		func() { w.moveVolumeNamed(g, largeDisk) }, stopped(func() { w.moveVolumeNamed(g, largeDisk) }),
		func() { w.grow(g, largeDisk) },
		func() { w.checkCopy(g, "vm clone "+g.name) },
		func() {
			file := w.path(w.newName("export"))
			w.run(r, "vm export %s --out %s", g.name, file)
			w.checkCopy(g, "vm import "+file+" --new-macs --pool "+w.nextPool()+" --name")
		},
		func() {
			b := w.backUpGuest(g)
			w.run(r, "backup verify %s", b.name)
			w.writeToDisk(g, largeDisk, w.noise(mib))
			w.setPower(g, false)
			w.replace(b)
		},
		stopped(copyWholeDisks), stopped(w.only(g, w.migrateOntoStandby)),
		func() {
			w.backUpGuest(g)
			w.only(g, w.syncStandby)()
			w.discardIn(g, largeDisk, clusterBytes, mib-2*clusterBytes)
			w.checkDisks(g)
			w.only(g, w.migrate)()
			w.checkIncremental(g, smallWriteBytes)
		},
	}
}
