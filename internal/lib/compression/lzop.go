package compression

import (
	"encoding/binary"
	"errors"
	"hash/adler32"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"

	"github.com/anchore/go-lzo"
)

// LZOMagic begins a file of lzop(1).
const LZOMagic = "\x89LZO\x00\r\n\x1a\n"

// lzopBlockMax limits an unpacked block. lzop writes blocks of 256 KiB.
const lzopBlockMax = 4 << 20

// Flags of an lzop header.
const (
	lzopAdler       = 0x1
	lzopCRC         = 0x100
	lzopPackedSums  = 0x2 | 0x200
	lzopUnsupported = 0x40 | 0x400 | 0x800 // extra field, multipart, filter
	lzopHeaderCRC   = 0x1000
)

var errLZOChecksum = errors.New("checksum mismatch")

// lzop reads the container around LZO1X blocks.
type lzop struct {
	in                  io.Reader
	err                 error // the first one
	flags               uint32
	packed, block, rest []byte
}

func newLZOP(in io.Reader) (io.Reader, error) {
	const fixedBytes, oldestVersion, methodMax = 25, 0x0940, 3
	z := &lzop{in: in}
	z.take(nil, len(LZOMagic))
	header := z.take(nil, fixedBytes)
	header = append(header, z.take(nil, int(header[fixedBytes-1]))...) // the file's name
	z.flags = binary.BigEndian.Uint32(header[8:])
	checksum := adler32.Checksum
	if z.flags&lzopHeaderCRC != 0 {
		checksum = crc32.ChecksumIEEE
	}
	stated := z.word()
	switch {
	case z.err != nil:
		return nil, z.err
	case binary.BigEndian.Uint16(header) < oldestVersion || header[6] > methodMax || z.flags&lzopUnsupported != 0:
		return nil, errors.New("unsupported lzop options")
	case stated != checksum(header):
		return nil, errLZOChecksum
	}
	return z, nil
}

func (z *lzop) Read(p []byte) (int, error) {
	if len(z.rest) == 0 && z.err == nil {
		z.err = z.nextBlock()
	}
	if z.err != nil {
		return 0, z.err
	}
	n := copy(p, z.rest)
	z.rest = z.rest[n:]
	return n, nil
}

func (z *lzop) nextBlock() error {
	size := z.word()
	if size == 0 && z.err == nil {
		return z.end()
	}
	packedSize := z.word()
	if size > lzopBlockMax || packedSize > size {
		return errors.New("invalid block size")
	}
	var adler, crc uint32
	if z.flags&lzopAdler != 0 {
		adler = z.word()
	}
	if z.flags&lzopCRC != 0 {
		crc = z.word()
	}
	if packedSize < size {
		z.take(nil, 4*bits.OnesCount32(z.flags&lzopPackedSums))
	}
	z.packed = z.take(z.packed, int(packedSize))
	if z.err != nil {
		return z.err
	}
	z.rest = z.packed
	if packedSize < size {
		z.block = slices.Grow(z.block[:0], int(size))[:size]
		if n, err := lzo.Decompress(z.packed, z.block); err != nil || n != len(z.block) {
			return errors.New("invalid block")
		}
		z.rest = z.block
	}
	if z.flags&lzopAdler != 0 && adler != adler32.Checksum(z.rest) || z.flags&lzopCRC != 0 && crc != crc32.ChecksumIEEE(z.rest) {
		return errLZOChecksum
	}
	return nil
}

func (z *lzop) end() error {
	if _, err := io.ReadFull(z.in, make([]byte, 1)); err != nil {
		return err
	}
	return errors.New("data after the last block")
}

func (z *lzop) take(buffer []byte, n int) []byte {
	buffer = slices.Grow(buffer[:0], n)[:n]
	if z.err == nil {
		_, z.err = io.ReadFull(z.in, buffer)
	}
	if errors.Is(z.err, io.EOF) {
		z.err = io.ErrUnexpectedEOF
	}
	return buffer
}

func (z *lzop) word() uint32 { return binary.BigEndian.Uint32(z.take(nil, 4)) }
