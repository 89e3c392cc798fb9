package hostdisk

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"unicode/utf16"

	"github.com/google/uuid"
)

// Type GUIDs of partitions.
const (
	TypeBIOSBoot = "21686148-6449-6E6F-744E-656564454649"
	TypeESP      = "C12A7328-F81F-11D2-BA4B-00A0C93EC93B"
	TypeLinux    = "0FC63DAF-8483-4772-8E79-3D69D8477DE4"
	TypeLVM      = "E6D6D379-F507-44C2-A23C-238F2A3DF928"
	TypeRAID     = "A19D880F-05FC-4D3B-A006-743F0F84911E"
)

const (
	gptIDOffset   = 56 // of the disk's GUID in the header
	gptEntries    = 128
	gptEntryBytes = 128
)

// Part is a partition in a layout.
type Part struct {
	Name      string // at most 36 characters are kept
	Type      string // GUID
	SizeBytes int64  // rounded up to MiB; ignored for the last partition, which takes the rest
}

type extent struct{ start, size int64 }

// gptHeader and gptEntry follow section 5.3 of the UEFI specification.
type gptHeader struct {
	Signature                            [8]byte
	Revision, Size, CRC, _               uint32
	Self, Other, FirstUsable, LastUsable int64
	ID                                   [16]byte
	EntriesAt                            int64
	Entries, EntrySize, EntriesCRC       uint32
}

type gptEntry struct {
	Type, ID                [16]byte
	First, Last, Attributes int64
	Name                    [36]uint16
}

// Partition writes a GPT to a blank disk, and returns the devices of its partitions in the order of the layout. They have no
// signatures. If the same owner has already written this layout, the partitions keep their contents.
func (h Host) Partition(ctx context.Context, serial, owner string, layout []Part) ([]string, error) {
	d, err := h.find(ctx, serial)
	if err != nil {
		return nil, err
	}
	d.inspect()
	if err := d.Accepts(owner, layout); err != nil {
		return nil, err
	}
	// A partition that is in use proves that an earlier call has finished.
	if !d.Locked && len(d.tree.stack()) <= len(layout)+1 {
		err = h.modify(ctx, d, func(f *os.File, d Disk) error { return d.partition(f, owner, layout) })
		if err != nil {
			return nil, err
		}
	}
	d, err = h.find(ctx, serial)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, part := range d.tree.partitions() {
		paths = append(paths, part.Path)
	}
	if len(paths) != len(layout) {
		return nil, fmt.Errorf("the kernel shows %d partitions on %s instead of %d", len(paths), d.Device, len(layout))
	}
	return paths, nil
}

// Accepts returns the error with which Partition would refuse a disk. Check all disks of a mirror before writing to the first.
func (d Disk) Accepts(owner string, layout []Part) error {
	if d.Use != Blank && d.tableID != guid(d.id(owner, layout)) {
		return d.NotBlank()
	}
	if len(layout) == 0 || len(layout) > gptEntries || d.extents(layout)[len(layout)-1].size < 2*edgeBytes {
		return d.refuse("use", "too small")
	}
	return nil
}

// NotBlank is the refusal to use a disk.
func (d Disk) NotBlank() error {
	if d.Locked {
		return d.refuse("use", d.Reason)
	}
	return d.refuse("use", d.Reason).Do("choose a blank disk, or wipe this one if nobody needs its data")
}

func (d Disk) id(owner string, layout []Part) uuid.UUID { return derive(owner, d.Serial, layout) }

func derive(from ...any) uuid.UUID {
	return uuid.NewSHA1(uuid.NameSpaceOID, fmt.Appendln(nil, from...))
}

// guid converts to the byte order of a GPT.
func guid(id uuid.UUID) [16]byte {
	slices.Reverse(id[0:4])
	slices.Reverse(id[4:6])
	slices.Reverse(id[6:8])
	return id
}

// extents leaves the first and the last MiB to the partition tables.
func (d Disk) extents(layout []Part) (all []extent) {
	start := int64(mib)
	for i, part := range layout {
		size := (part.SizeBytes + mib - 1) / mib * mib
		if i == len(layout)-1 {
			size = d.SizeBytes/mib*mib - mib - start
		}
		all = append(all, extent{start, size})
		start += size
	}
	return all
}

// partition clears the partitions first, which leaves the disk blank. The write of the primary table then marks it as the owner's.
func (d Disk) partition(f *os.File, owner string, layout []Part) error {
	d.read(f)
	if err := d.Accepts(owner, layout); err != nil {
		return err
	}
	primary, backup, err := d.tables(d.id(owner, layout), layout)
	if err != nil {
		return err
	}
	if d.Use == Blank {
		for _, e := range d.extents(layout) {
			if err := zeroEdges(f, e.start, e.size); err != nil {
				return err
			}
		}
	}
	if _, err := f.WriteAt(primary, 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if _, err := f.WriteAt(backup, d.SizeBytes-int64(len(backup))); err != nil {
		return err
	}
	return f.Sync()
}

// tables returns the first and the last sectors of the disk. A partitioning program would need the disk's name instead of the
// open device, and would write the sector with the owner's mark last.
func (d Disk) tables(id uuid.UUID, layout []Part) (primary, backup []byte, _ error) {
	sector := d.tree.SectorSize
	var entries [gptEntries]gptEntry
	for i, e := range d.extents(layout) {
		kind, err := uuid.Parse(layout[i].Type)
		if err != nil {
			return nil, nil, fmt.Errorf("type of partition %s: %w", layout[i].Name, err)
		}
		entries[i] = gptEntry{Type: guid(kind), ID: guid(derive(id, i)), First: e.start / sector, Last: (e.start+e.size)/sector - 1}
		copy(entries[i].Name[:], utf16.Encode([]rune(layout[i].Name)))
	}
	table := encode(entries)
	tableSectors := int64(len(table)) / sector
	last := d.SizeBytes/sector - 1
	header := func(self, other, entriesAt int64) []byte {
		h := gptHeader{Signature: [8]byte([]byte("EFI PART")), Revision: 1 << 16, Size: 92, Self: self, Other: other,
			FirstUsable: 2 + tableSectors, LastUsable: last - tableSectors - 1, ID: guid(id), EntriesAt: entriesAt,
			Entries: gptEntries, EntrySize: gptEntryBytes, EntriesCRC: crc32.ChecksumIEEE(table)}
		h.CRC = crc32.ChecksumIEEE(encode(h))
		return append(encode(h), make([]byte, sector-int64(h.Size))...)
	}
	mbr := make([]byte, sector)
	copy(mbr[446:], []byte{0, 0, 2, 0, 0xee, 0xff, 0xff, 0xff, 1, 0, 0, 0}) // one protective partition from sector 1
	binary.LittleEndian.PutUint32(mbr[458:], uint32(min(last, 1<<32-1)))
	copy(mbr[510:], []byte{0x55, 0xaa})
	return slices.Concat(mbr, header(1, last, 2), table), slices.Concat(table, header(last, 1, last-tableSectors)), nil
}

func encode(value any) []byte {
	raw, _ := binary.Append(nil, binary.LittleEndian, value) // all values have a fixed size
	return raw
}
