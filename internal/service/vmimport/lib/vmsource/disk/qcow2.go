package disk

// Incompatible features and table entries of qcow2 (docs/interop/qcow2 in QEMU).
const (
	qcow2Corrupt     = 1 << 1
	qcow2DataFile    = 1 << 2
	qcow2Compression = 1 << 3
	qcow2Subclusters = 1 << 4
	qcow2Known       = 1<<5 - 1

	qcow2Zero       = 1
	qcow2Compressed = 1 << 62
	qcow2Offset     = 0x00fffffffffffe00
)

type qcow2 struct {
	file  *file
	bits  uint32 // of a cluster
	codec codec
}

func (m *Image) openQCOW2(head []byte) error {
	f := m.file
	q := qcow2{file: f, bits: be.Uint32(head[20:]), codec: qcow2Deflate}
	version := be.Uint32(head[4:])
	var features uint64
	if version == 3 {
		features = be.Uint64(head[72:])
	}
	switch {
	case version != 2 && version != 3:
		return f.unsupported("has qcow2 version %d", version)
	case be.Uint64(head[8:]) != 0:
		return f.unsupported("has a backing file, so it holds only a part of the disk")
	case be.Uint32(head[32:]) != 0:
		return f.refuse("is encrypted").Do("decrypt it first: qemu-img convert -O qcow2 --object secret,id=key,file=KEYFILE " +
			"--image-opts driver=qcow2,file.filename=SOURCE,encrypt.key-secret=key DISK.qcow2")
	case features&qcow2DataFile != 0:
		return f.unsupported("keeps its data in an external data file")
	case features&qcow2Corrupt != 0:
		return f.refuse("is marked as corrupt").Do("repair a copy of it: qemu-img check -r all FILE")
	case features&^qcow2Known != 0, features&qcow2Compression != 0 && head[104] != 1:
		return f.unsupported("uses unknown qcow2 features")
	case q.bits < 9 || q.bits > 21, features&qcow2Subclusters != 0 && q.bits < 14:
		return f.damaged("invalid cluster size")
	case features&qcow2Compression != 0:
		q.codec = qcow2Zstd
	}
	l2 := table{entryBytes: 8}
	if features&qcow2Subclusters != 0 {
		l2.entryBytes = 16
	}
	l2.entries = 1 << q.bits / l2.entryBytes
	m.SizeBytes = bounded(be.Uint64(head[24:]))
	l1 := table{bounded(be.Uint64(head[40:])), divideUp(m.SizeBytes, l2.entries<<q.bits), 8}
	if l1.entries > int64(be.Uint32(head[36:])) || l1.at == 0 || l1.at%(1<<q.bits) != 0 {
		return f.damaged("invalid L1 table")
	}
	m.runs = twoLevels(f, l1, l2, func(entry []byte) int64 { return int64(be.Uint64(entry) & qcow2Offset) }, q.cluster)
	return nil
}

func (q qcow2) cluster(index int64, entry []byte, emit func(run) error) error {
	value := be.Uint64(entry)
	r := plain(q.file, int64(value&qcow2Offset), index<<q.bits, 1<<q.bits)
	switch {
	case value&qcow2Compressed != 0:
		offsetBits := 70 - q.bits
		r.codec = q.codec
		r.at = bounded(value & (1<<offsetBits - 1))
		r.stored = sectors((value&(qcow2Compressed-1))>>offsetBits+1) - r.at%sectorBytes
	case r.at&(r.length-1) != 0:
		return q.file.damaged("a cluster is not aligned")
	case len(entry) > 8:
		return q.subclusters(r, be.Uint32(entry[8:]), be.Uint32(entry[12:]), emit)
	case r.at == 0 || value&qcow2Zero != 0:
		return nil
	}
	return emit(r)
}

func (q qcow2) subclusters(r run, zero, allocated uint32, emit func(run) error) error {
	if zero&allocated != 0 || r.at == 0 && allocated != 0 {
		return q.file.damaged("invalid subclusters")
	}
	size := r.length / 32
	for i := int64(0); allocated>>i != 0; i++ {
		if allocated>>i&1 == 0 {
			continue
		}
		if err := emit(plain(q.file, r.at+i*size, r.offset+i*size, size)); err != nil {
			return err
		}
	}
	return nil
}
