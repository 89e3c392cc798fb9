//go:build e2e

package fakevsphere

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"

	"github.com/klauspost/compress/zlib"
)

// The layout of VMware's Virtual Disk Format 5.0.
const (
	sectorBytes  = 512
	grainBytes   = 64 << 10
	tableEntries = 512
)

const (
	markerEnd = iota
	markerTable
	markerDirectory
	markerFooter
	markerProgress
)

var le = binary.LittleEndian

// RandomDisk writes a raw disk of which about three quarters are data.
func RandomDisk(file string, sizeBytes int64, seed uint64) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	var key [32]byte
	le.PutUint64(key[:], seed)
	random := rand.NewChaCha8(key)
	piece := make([]byte, 3*grainBytes+77)
	for offset := int64(0); offset < sizeBytes && err == nil; offset += int64(len(piece)) {
		if random.Uint64()%4 != 0 {
			_, _ = random.Read(piece) // it cannot fail
			_, err = f.WriteAt(piece, offset)
		}
	}
	return errors.Join(err, f.Truncate(sizeBytes), f.Close())
}

// WriteStream converts a raw file to a stream-optimized VMDK. It stops early when proceed returns false.
func WriteStream(out io.Writer, file string, proceed func(offset int64) bool) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	w := &streamWriter{out: out, packer: zlib.NewWriter(nil)}
	w.write(header(size, math.MaxUint64))
	w.write(descriptor(size))
	var table, directory []byte
	for offset := int64(0); offset < size && w.err == nil; offset += grainBytes {
		if !proceed(offset) {
			return nil
		}
		grain := make([]byte, min(grainBytes, size-offset))
		if _, err := f.ReadAt(grain, offset); err != nil {
			return err
		}
		table = le.AppendUint32(table, w.grain(offset, grain))
		if len(table) == 4*tableEntries || offset+grainBytes >= size {
			directory = le.AppendUint32(directory, w.metadata(markerTable, pad(table, 4*tableEntries)))
			table = nil
			w.metadata(markerProgress, nil)
		}
	}
	directoryAt := w.metadata(markerDirectory, pad(directory, sectorBytes))
	w.metadata(markerFooter, header(size, uint64(directoryAt)))
	w.metadata(markerEnd, nil)
	return w.err
}

func header(sizeBytes int64, directoryAt uint64) []byte {
	const grainSectors = grainBytes / sectorBytes
	h := []byte("KDMV\x03\x00\x00\x00\x01\x00\x03\x00") // version 3, compressed, with markers
	h = le.AppendUint64(h, uint64(sizeBytes/sectorBytes))
	h = le.AppendUint64(h, grainSectors)
	h = le.AppendUint64(h, 1) // place of the descriptor
	h = le.AppendUint64(h, 1) // its size
	h = le.AppendUint32(h, tableEntries)
	h = le.AppendUint64(h, 0) // no redundant directory
	h = le.AppendUint64(h, directoryAt)
	h = le.AppendUint64(h, grainSectors) // place of the first grain
	return pad(append(h, "\x00\n \r\n\x01"...), sectorBytes)
}

func descriptor(sizeBytes int64) []byte {
	const text = "version=1\nCID=1\nparentCID=ffffffff\ncreateType=\"streamOptimized\"\nRDONLY %d SPARSE \"generated-stream.vmdk\"\n"
	return pad(fmt.Appendf(nil, text, sizeBytes/sectorBytes), grainBytes-sectorBytes)
}

func pad(p []byte, unit int) []byte { return append(p, make([]byte, (unit-len(p)%unit)%unit)...) }

// streamWriter keeps its first error. Its methods return the sector of what they have written.
type streamWriter struct {
	out     io.Writer
	packer  *zlib.Writer
	sectors uint32
	err     error
}

func (w *streamWriter) write(p []byte) uint32 {
	p = pad(p, sectorBytes)
	if w.err == nil {
		_, w.err = w.out.Write(p)
	}
	at := w.sectors
	w.sectors += uint32(len(p) / sectorBytes)
	return at
}

func (w *streamWriter) grain(offset int64, p []byte) uint32 {
	if bytes.Count(p, []byte{0}) == len(p) {
		return 0
	}
	var packed bytes.Buffer
	w.packer.Reset(&packed)
	_, err := w.packer.Write(p)
	w.err = errors.Join(w.err, err, w.packer.Close())
	marker := le.AppendUint32(le.AppendUint64(nil, uint64(offset/sectorBytes)), uint32(packed.Len()))
	return w.write(append(marker, packed.Bytes()...))
}

func (w *streamWriter) metadata(kind uint64, p []byte) uint32 {
	w.write(le.AppendUint64(le.AppendUint64(nil, uint64(len(p)/sectorBytes)), kind<<32))
	return w.write(p)
}
