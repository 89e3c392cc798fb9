package disk

// openVDI reads VirtualBox's header of version 1.1.
func (m *Image) openVDI(head []byte) error {
	const version, static, discarded, blockBytesMax = 0x10001, 2, 0xfffffffe, 256 << 20
	f := m.file
	field := func(at int) int64 { return int64(le.Uint32(head[at:])) }
	dataAt := field(0x158)
	block := field(0x178)
	m.SizeBytes = bounded(le.Uint64(head[0x170:]))
	switch {
	case field(0x44) != version || field(0x17c) != 0:
		return f.unsupported("is an unsupported type of VDI")
	case field(0x4c) > static:
		return f.hasParent()
	case block < sectorBytes || block > blockBytesMax || field(0x180)*block < m.SizeBytes:
		return f.damaged("invalid VDI header")
	}
	m.runs = oneLevel(f, table{field(0x154), divideUp(m.SizeBytes, block), 4}, func(index int64, entry []byte, emit func(run) error) error {
		if number := int64(le.Uint32(entry)); number < discarded {
			return emit(plain(f, dataAt+number*block, index*block, block))
		}
		return nil
	})
	return nil
}
