package vuln

import (
	"archive/zip"
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/klauspost/compress/flate"
)

// Signatures and fixed lengths of the records of a zip file.
const (
	zipLocalMagic   = "PK\x03\x04"
	zipEntryMagic   = "PK\x01\x02"
	zipEndMagic     = "PK\x05\x06"
	zipLocatorMagic = "PK\x06\x07"

	zipLocalBytes   = 30
	zipEntryBytes   = 46
	zipEndBytes     = 22
	zipLocatorBytes = 20
	zipEnd64Bytes   = 56
)

var errZip = errors.New("the zip file is damaged or incomplete")

// zipReader reads the directory of a zip file as a stream. archive/zip holds all of it, which takes hundreds of MiB for a
// million entries.
type zipReader struct {
	file      *io.SectionReader
	directory *bufio.Reader
	packed    *bufio.Reader
	inflater  io.Reader
}

type zipEntry struct {
	name                       string
	method                     uint16
	checksum                   uint32
	bytes, packedBytes, offset int64
}

// walkZip visits the entries whose names are wanted, and verifies their checksums. visit must read its entry to the end.
func walkZip(file *io.SectionReader, wanted func(string) bool, visit func(io.Reader) error) error {
	directory, err := zipDirectory(file)
	if err != nil {
		return err
	}
	z := zipReader{file: file, directory: bufio.NewReader(directory), packed: bufio.NewReader(nil)}
	z.inflater = flate.NewReader(z.packed)
	unread := file.Size()
	for {
		if _, err := z.directory.Peek(1); errors.Is(err, io.EOF) {
			return nil
		}
		entry, err := z.next()
		if err != nil {
			return err
		}
		if entry.packedBytes < 0 || entry.packedBytes > unread { // the entries of a zip bomb overlap
			return errZip
		}
		unread -= entry.packedBytes
		if !wanted(entry.name) {
			continue
		}
		if err := z.read(entry, visit); err != nil {
			return fmt.Errorf("entry %.100q: %w", entry.name, err)
		}
	}
}

func zipDirectory(file *io.SectionReader) (io.Reader, error) {
	tail := make([]byte, min(file.Size(), zipLocatorBytes+zipEndBytes+math.MaxUint16))
	if _, err := file.ReadAt(tail, file.Size()-int64(len(tail))); err != nil {
		return nil, err
	}
	end := bytes.LastIndex(tail, []byte(zipEndMagic))
	if end < 0 || len(tail)-end < zipEndBytes {
		return nil, errZip
	}
	size := uint32At(tail, end+12)
	offset := uint32At(tail, end+16)
	if locator := end - zipLocatorBytes; locator >= 0 && bytes.HasPrefix(tail[locator:], []byte(zipLocatorMagic)) {
		record := make([]byte, zipEnd64Bytes)
		if _, err := file.ReadAt(record, int64At(tail, locator+8)); err != nil {
			return nil, errZip
		}
		size = int64At(record, 40)
		offset = int64At(record, 48)
	}
	if size < 0 || offset < 0 || size > file.Size()-offset {
		return nil, errZip
	}
	return io.NewSectionReader(file, offset, size), nil
}

func (z *zipReader) next() (zipEntry, error) {
	head := make([]byte, zipEntryBytes)
	if _, err := io.ReadFull(z.directory, head); err != nil || !bytes.HasPrefix(head, []byte(zipEntryMagic)) {
		return zipEntry{}, errZip
	}
	nameEnd := uint16At(head, 28)
	extraEnd := nameEnd + uint16At(head, 30)
	rest := make([]byte, extraEnd+uint16At(head, 32))
	if _, err := io.ReadFull(z.directory, rest); err != nil {
		return zipEntry{}, errZip
	}
	entry := zipEntry{name: string(rest[:nameEnd]), method: binary.LittleEndian.Uint16(head[10:]),
		checksum: binary.LittleEndian.Uint32(head[16:]), packedBytes: uint32At(head, 20), bytes: uint32At(head, 24), offset: uint32At(head, 42)}
	wide := zip64Field(rest[nameEnd:extraEnd])
	for _, number := range []*int64{&entry.bytes, &entry.packedBytes, &entry.offset} {
		if *number == math.MaxUint32 && len(wide) >= 8 {
			*number = int64At(wide, 0)
			wide = wide[8:]
		}
	}
	return entry, nil
}

// zip64Field finds the extra field with the numbers that do not fit 32 bits.
func zip64Field(extra []byte) []byte {
	const tag = 1
	for len(extra) >= 4 {
		end := min(4+uint16At(extra, 2), len(extra))
		if uint16At(extra, 0) == tag {
			return extra[4:end]
		}
		extra = extra[end:]
	}
	return nil
}

func (z *zipReader) read(entry zipEntry, visit func(io.Reader) error) error {
	head := make([]byte, zipLocalBytes)
	if _, err := z.file.ReadAt(head, entry.offset); err != nil || !bytes.HasPrefix(head, []byte(zipLocalMagic)) {
		return errZip
	}
	start := entry.offset + int64(zipLocalBytes+uint16At(head, 26)+uint16At(head, 28))
	z.packed.Reset(io.NewSectionReader(z.file, start, entry.packedBytes))
	var content io.Reader = z.packed
	switch entry.method {
	case zip.Store:
	case zip.Deflate:
		if err := z.inflater.(flate.Resetter).Reset(z.packed, nil); err != nil {
			return err
		}
		content = z.inflater
	default:
		return fmt.Errorf("compression method %d is not supported; use deflate", entry.method)
	}
	sum := crc32.NewIEEE()
	if err := visit(io.TeeReader(content, sum)); err != nil {
		return err
	}
	if sum.Sum32() != entry.checksum {
		return errZip
	}
	return nil
}

func uint16At(b []byte, at int) int { return int(binary.LittleEndian.Uint16(b[at:])) }

func uint32At(b []byte, at int) int64 { return int64(binary.LittleEndian.Uint32(b[at:])) }

func int64At(b []byte, at int) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
