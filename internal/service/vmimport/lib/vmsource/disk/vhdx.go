package disk

import (
	"bytes"
	"context"
	"hash/crc32"
)

// GUIDs and sizes of [MS-VHDX].
const (
	vhdxBlockTable = "\x66\x77\xc2\x2d\x23\xf6\x00\x42\x9d\x64\x11\x5e\x9b\xfd\x4a\x08"
	vhdxMetadata   = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e"
	vhdxParameters = "\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b"
	vhdxDiskSize   = "\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8"
	vhdxSectorSize = "\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f"

	vhdxTableBytes = 64 << 10
	vhdxPageBytes  = 4 << 10
)

func (m *Image) openVHDX(ctx context.Context) error {
	const hasParent, fullyPresent, chunkBytes = 1 << 1, 6, sectorBytes << 23
	f := m.file
	head, err := f.bytes(ctx, vhdxTableBytes, 3*vhdxTableBytes)
	if err != nil {
		return err
	}
	if err := checkVHDXLog(ctx, f, head[:vhdxPageBytes], head[vhdxTableBytes:][:vhdxPageBytes]); err != nil {
		return err
	}
	regions := head[2*vhdxTableBytes:]
	blockRegion := vhdxEntry(regions[16:], vhdxBlockTable)
	metadata := vhdxEntry(regions[16:], vhdxMetadata)
	if !vhdxIntact(regions, "regi") || blockRegion == nil || metadata == nil {
		return f.damaged("invalid VHDX region table")
	}
	items, err := vhdxItems(ctx, f, bounded(le.Uint64(metadata)))
	if err != nil {
		return err
	}
	block := int64(le.Uint32(items[vhdxParameters]))
	m.SizeBytes = bounded(le.Uint64(items[vhdxDiskSize]))
	switch {
	case items[vhdxParameters][4]&hasParent != 0:
		return f.hasParent()
	case le.Uint32(items[vhdxSectorSize]) != sectorBytes:
		return f.refuse("has logical sectors of %d bytes", le.Uint32(items[vhdxSectorSize])).Allow("512")
	case block < 1<<20 || block > 256<<20 || chunkBytes%block != 0:
		return f.damaged("invalid VHDX block size")
	}
	chunk := chunkBytes / block // after so many blocks, an entry describes a sector bitmap
	count := divideUp(m.SizeBytes, block)
	blocks := table{bounded(le.Uint64(blockRegion)), count + (count-1)/chunk, 8}
	if blocks.entries*blocks.entryBytes > int64(le.Uint32(blockRegion[8:])) {
		return f.damaged("the VHDX block table is too short")
	}
	m.runs = oneLevel(f, blocks, func(index int64, entry []byte, emit func(run) error) error {
		if index%(chunk+1) == chunk || entry[0]&7 != fullyPresent {
			return nil
		}
		return emit(plain(f, bounded(le.Uint64(entry)>>20<<20), (index-index/(chunk+1))*block, block))
	})
	return nil
}

// checkVHDXLog refuses a file whose tables are out of date.
func checkVHDXLog(ctx context.Context, f *file, headers ...[]byte) error {
	var current []byte
	for _, h := range headers {
		if vhdxIntact(h, "head") && (current == nil || le.Uint64(h[8:]) > le.Uint64(current[8:])) {
			current = h
		}
	}
	if current == nil {
		return f.damaged("invalid VHDX header")
	}
	id := current[48:64]
	if bytes.Equal(id, zeroBlock[:len(id)]) {
		return nil
	}
	w := &window{file: f, ahead: 1 << 20}
	for at := int64(0); at < int64(le.Uint32(current[68:])); at += vhdxPageBytes {
		entry, err := w.need(ctx, bounded(le.Uint64(current[72:]))+at, vhdxPageBytes)
		if err != nil {
			return err
		}
		if has(entry, "loge") && bytes.Equal(entry[32:48], id) {
			return f.refuse("was not closed cleanly").Do("shut the VM down and copy it again, or replay its log: qemu-img check -r all FILE")
		}
	}
	return nil
}

// vhdxItems returns the first 8 bytes of the metadata items that describe the disk.
func vhdxItems(ctx context.Context, f *file, at int64) (map[string][]byte, error) {
	entries, err := f.bytes(ctx, at, vhdxTableBytes)
	if err != nil {
		return nil, err
	}
	items := map[string][]byte{}
	for _, guid := range []string{vhdxParameters, vhdxDiskSize, vhdxSectorSize} {
		entry := vhdxEntry(entries[32:], guid)
		if entry == nil {
			return nil, f.damaged("invalid VHDX metadata")
		}
		items[guid], err = f.bytes(ctx, at+int64(le.Uint32(entry)), 8)
		if err != nil {
			return nil, err
		}
	}
	return items, nil
}

// vhdxEntry returns the 16 bytes that follow a GUID in a table, or nil.
func vhdxEntry(entries []byte, guid string) []byte {
	for ; len(entries) >= 32; entries = entries[32:] {
		if has(entries, guid) {
			return entries[16:32]
		}
	}
	return nil
}

// vhdxIntact verifies the checksum of a structure, and clears it.
func vhdxIntact(p []byte, magic string) bool {
	stated := le.Uint32(p[4:])
	clear(p[4:8])
	return has(p, magic) && stated == crc32.Checksum(p, crc32.MakeTable(crc32.Castagnoli))
}
