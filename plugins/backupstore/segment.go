package backupstore

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

const (
	recordBytes   = 64
	pageRecords   = 64
	segmentBuffer = 64 << 10
)

// record is an entry as the cache stores it. Records sort by block name.
type record [recordBytes]byte

func (e entry) record() (r record) {
	copy(r[:], e.name[:])
	copy(r[32:], e.pack[:])
	binary.BigEndian.PutUint32(r[52:], e.offset)
	binary.BigEndian.PutUint32(r[56:], e.length)
	binary.BigEndian.PutUint32(r[60:], e.ordinal)
	return r
}

func (r *record) entry() entry {
	be := binary.BigEndian
	return entry{blockName(r[:]), packID(r[32:]), be.Uint32(r[52:]), be.Uint32(r[56:]), be.Uint32(r[60:])}
}

func compareRecords(a, b record) int { return bytes.Compare(a[:], b[:]) }

// segment is an immutable file of sorted records for some whole packs. Its name ends with its checksum. Each pack also
// has a record with the zero name, whose length is the size of the pack. Only the start of each page is kept in memory.
type segment struct {
	file   *os.File
	path   string
	count  int64
	sum    uint32
	fences []uint64 // the first 8 bytes of each page
}

var pages = sync.Pool{New: func() any { return new([pageRecords * recordBytes]byte) }}

func segmentSuffix(sum uint32) string { return fmt.Sprintf("-%08x.index1", sum) }

// openSegment verifies a file, and also returns the records of its packs.
func openSegment(path string) (*segment, []entry, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	s, sum := &segment{file: f, path: path}, crc32.NewIEEE()
	var packs []entry
	err = scanRecords(io.TeeReader(f, sum), func(r *record) bool {
		if s.note(r); blockName(r[:]).hole() {
			packs = append(packs, r.entry())
		}
		return true
	})
	if s.sum = sum.Sum32(); err == nil && !strings.HasSuffix(path, segmentSuffix(s.sum)) {
		err = errors.New("wrong checksum")
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return s, packs, nil
}

// writeSegment stores sorted records. It does not sync: the checksum exposes a file that a crash left incomplete.
func writeSegment(dir string, produce func(emit func(*record)) error) (*segment, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, temporaryPrefix)
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	s, sum := &segment{}, crc32.NewIEEE()
	w := bufio.NewWriterSize(io.MultiWriter(f, sum), segmentBuffer)
	err = produce(func(r *record) {
		s.note(r)
		_, _ = w.Write(r[:]) // Flush reports the error
	})
	if err := errors.Join(err, w.Flush(), f.Close()); err != nil {
		return nil, err
	}
	s.sum = sum.Sum32()
	s.path = filepath.Join(dir, rand.Text()+segmentSuffix(s.sum))
	// The file has to be open before another Repo can see, merge and remove it.
	if s.file, err = os.Open(f.Name()); err != nil {
		return nil, err
	}
	if os.Rename(f.Name(), s.path) != nil { // Windows cannot rename an open file
		s.path = f.Name() // the segment still serves this Repo, but is not cached
	}
	return s, nil
}

func (s *segment) note(r *record) {
	if s.count%pageRecords == 0 {
		s.fences = append(s.fences, binary.BigEndian.Uint64(r[:]))
	}
	s.count++
}

// find appends the entries of a block.
func (s *segment) find(name blockName, found []entry) ([]entry, error) {
	page := pages.Get().(*[pageRecords * recordBytes]byte)
	defer pages.Put(page)
	key := binary.BigEndian.Uint64(name[:])
	first, _ := slices.BinarySearch(s.fences, key)
	for i := max(0, first-1); i < len(s.fences) && s.fences[i] <= key; i++ {
		data := page[:min(pageRecords, s.count-int64(i)*pageRecords)*recordBytes]
		if _, err := s.file.ReadAt(data, int64(i)*int64(len(page))); err != nil {
			return nil, err
		}
		for ; len(data) > 0; data = data[recordBytes:] {
			if binary.BigEndian.Uint64(data) == key && blockName(data) == name {
				found = append(found, (*record)(data).entry())
			}
		}
	}
	return found, nil
}

// records reads the file in order, and leaves an error in *failure.
func (s *segment) records(failure *error) iter.Seq[record] {
	return func(yield func(record) bool) {
		sum, stopped := crc32.NewIEEE(), false
		*failure = scanRecords(io.TeeReader(io.NewSectionReader(s.file, 0, s.count*recordBytes), sum), func(r *record) bool {
			stopped = !yield(*r)
			return !stopped
		})
		if *failure == nil && !stopped && sum.Sum32() != s.sum {
			*failure = errors.New("wrong checksum")
		}
	}
}

func scanRecords(from io.Reader, visit func(*record) bool) error {
	buffered := bufio.NewReaderSize(from, segmentBuffer)
	for r := new(record); ; {
		if _, err := io.ReadFull(buffered, r[:]); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if !visit(r) {
			return nil
		}
	}
}

// mergeSegments writes the records of two segments whose packs are kept, each once.
func mergeSegments(dir string, a, b *segment, keep func(packID) bool) (*segment, error) {
	return writeSegment(dir, func(emit func(*record)) error {
		var last record
		once := func(r record) {
			if r != last && keep(packID(r[32:])) {
				last = r
				emit(&last)
			}
		}
		var errA, errB error
		next, stop := iter.Pull(b.records(&errB))
		defer stop()
		other, more := next()
		for r := range a.records(&errA) {
			for ; more && compareRecords(other, r) < 0; other, more = next() {
				once(other)
			}
			once(r)
		}
		for ; more; other, more = next() {
			once(other)
		}
		return errors.Join(errA, errB)
	})
}
