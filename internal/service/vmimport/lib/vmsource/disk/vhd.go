package disk

import (
	"context"
	"math"
)

const vhdMagic = "conectix"

// Disk types in a VHD footer.
const (
	vhdFixed        = 2
	vhdDynamic      = 3
	vhdDifferencing = 4
)

func (m *Image) readVHDFooter(ctx context.Context, at int64, kind uint32) ([]byte, error) {
	footer, err := m.file.bytes(ctx, at, sectorBytes)
	if err != nil {
		return nil, err
	}
	sum := be.Uint32(footer[64:]) // the complement of the sum of the other bytes
	clear(footer[64:68])
	for _, b := range footer {
		sum += uint32(b)
	}
	switch stated := be.Uint32(footer[60:]); {
	case !has(footer, vhdMagic) || sum != math.MaxUint32 || stated != kind && stated != vhdDifferencing:
		return nil, m.file.damaged("invalid VHD footer")
	case stated == vhdDifferencing:
		return nil, m.file.hasParent()
	}
	m.Format = "vhd"
	m.SizeBytes = bounded(be.Uint64(footer[48:]))
	return footer, nil
}

func (m *Image) openFixedVHD(ctx context.Context) error {
	if _, err := m.readVHDFooter(ctx, max(m.file.size()-sectorBytes, 0), vhdFixed); err != nil {
		return err
	}
	m.runs = flat(m.file, 0, m.SizeBytes)
	return nil
}

func (m *Image) openDynamicVHD(ctx context.Context) error {
	f := m.file
	m.Standalone = false
	footer, err := m.readVHDFooter(ctx, 0, vhdDynamic)
	if err != nil {
		return err
	}
	header, err := f.bytes(ctx, bounded(be.Uint64(footer[16:])), sectorBytes)
	if err != nil {
		return err
	}
	block := int64(be.Uint32(header[32:]))
	if !has(header, "cxsparse") || block < sectorBytes || divideUp(m.SizeBytes, block) > int64(be.Uint32(header[28:])) {
		return f.damaged("invalid VHD header")
	}
	bitmapBytes := divideUp(block/sectorBytes, 8*sectorBytes) * sectorBytes
	blocks := table{bounded(be.Uint64(header[16:])), divideUp(m.SizeBytes, block), 4}
	m.runs = oneLevel(f, blocks, func(index int64, entry []byte, emit func(run) error) error {
		if sector := be.Uint32(entry); sector != math.MaxUint32 {
			return emit(plain(f, int64(sector)*sectorBytes+bitmapBytes, index*block, block))
		}
		return nil
	})
	return nil
}
