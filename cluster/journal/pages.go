package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"os"

	"go.etcd.io/bbolt"
)

// The layout of bbolt's pages, in version 2 of its format.
const (
	pageHeadBytes   = 16 // ID, flags, number of elements, number of further pages
	bucketHeadBytes = 16 // root page and sequence; with root 0, the only page follows
	branchPage      = 1
	leafPage        = 2
	bucketElement   = 1
	pageBytesLimit  = 256 << 20 // far above the largest record

	metaFreelistOffset = 48
	noFreelist         = math.MaxUint64
	freelistPage       = 0x10
	longFreelist       = math.MaxUint16 // as the number of elements: the first element is the real number
)

// pageReader reads a bbolt file that may be damaged anywhere. bbolt trusts its pages: one wrong bit can make it loop, or
// panic in a goroutine of its own. This reader skips what is invalid, and remembers the first problem.
type pageReader struct {
	file      *os.File
	pageBytes uint64
	pages     uint64
	seen      []bool
	freelist  uint64 // the page that lists the free ones
	buckets   map[string][]byte
	problem   error

	endsOnly bool        // follow only the first and the last element of each branch
	proceed  func() bool // if set, it is asked before each page, and false ends the walk with errInterrupted
}

var errInterrupted = errors.New("the inspection was interrupted")

// openPages trusts only the two meta pages, which have checksums. The caller closes the reader's file.
func openPages(path string) (r *pageReader, err error) {
	defer recovered(&err)
	db, err := openReadOnly(path)
	if err != nil {
		return nil, err
	}
	defer db.release()
	err = db.View(func(tx *bbolt.Tx) error {
		r, err = pagesOf(tx, path)
		return err
	})
	return r, err
}

// pagesOf reads the file as a transaction sees it. Nothing may be committed between the start of that and this call's return.
func pagesOf(tx *bbolt.Tx, path string) (*pageReader, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	r := &pageReader{file: file, pageBytes: uint64(tx.DB().Info().PageSize), buckets: map[string][]byte{}}
	r.pages = uint64(tx.Size()) / r.pageBytes
	r.seen = make([]bool, r.pages)
	var freelist [8]byte
	if _, err := file.ReadAt(freelist[:], int64(tx.ID()%2)*int64(r.pageBytes)+metaFreelistOffset); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	r.freelist = binary.NativeEndian.Uint64(freelist[:])
	root := uint64(tx.Cursor().Bucket().Root())
	walk := pageWalk{pageReader: r, flags: bucketElement, yield: func(name, head []byte) bool {
		r.buckets[string(name)] = head
		return true
	}}
	walk.page(r.read(root), nil)
	return r, nil
}

func (r *pageReader) note(err error) {
	if r.problem == nil {
		r.problem = err
	}
}

// claimFreePages checks the stored list of free pages, and makes them invalid in any bucket.
func (r *pageReader) claimFreePages() {
	if r.freelist == noFreelist {
		return
	}
	invalid := errors.New("the list of free pages is invalid")
	order := binary.NativeEndian
	page := r.read(r.freelist)
	if page == nil || order.Uint16(page[8:]) != freelistPage {
		r.note(invalid)
		return
	}
	count := uint64(order.Uint16(page[10:]))
	ids := page[pageHeadBytes:]
	if count == longFreelist {
		count = order.Uint64(ids)
		ids = ids[8:]
	}
	if count > uint64(len(ids)/8) {
		r.note(invalid)
		return
	}
	previous := uint64(1) // the second meta page
	for i := range count {
		id := order.Uint64(ids[8*i:])
		if id <= previous || id >= r.pages || r.seen[id] {
			r.note(invalid)
			return
		}
		r.seen[id] = true
		previous = id
	}
}

// bucket yields the readable keys and values of a bucket. Each bucket can be read once.
func (r *pageReader) bucket(name string) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		walk := pageWalk{pageReader: r, yield: yield}
		head, exists := r.buckets[name]
		switch {
		case !exists:
		case len(head) < bucketHeadBytes:
			r.note(errors.New("a bucket is truncated"))
		case binary.NativeEndian.Uint64(head) == 0:
			walk.page(head[bucketHeadBytes:], nil)
		default:
			walk.page(r.read(binary.NativeEndian.Uint64(head)), nil)
		}
	}
}

// read returns nil for a page that is invalid, or part of one that was read before.
func (r *pageReader) read(id uint64) []byte {
	head := make([]byte, pageHeadBytes)
	if _, err := r.file.ReadAt(head, int64(id*r.pageBytes)); err != nil {
		r.note(fmt.Errorf("read page %d: %w", id, err))
		return nil
	}
	count := 1 + uint64(binary.NativeEndian.Uint32(head[12:]))
	if binary.NativeEndian.Uint64(head) != id || id >= r.pages || id+count > r.pages || count*r.pageBytes > pageBytesLimit {
		return nil
	}
	for n := range count {
		if r.seen[id+n] {
			return nil
		}
		r.seen[id+n] = true
	}
	page := make([]byte, count*r.pageBytes)
	if _, err := r.file.ReadAt(page, int64(id*r.pageBytes)); err != nil {
		r.note(fmt.Errorf("read page %d: %w", id, err))
		return nil
	}
	return page
}

// pageWalk visits one tree of pages.
type pageWalk struct {
	*pageReader
	flags   uint32 // of every leaf element
	yield   func(key, value []byte) bool
	last    []byte
	stopped bool
}

// page visits a page whose first key must be first, unless that is nil.
func (w *pageWalk) page(page, first []byte) {
	if w.proceed != nil && !w.proceed() {
		w.note(errInterrupted)
		w.stopped = true
	}
	elements, err := parsePage(page)
	if err != nil {
		w.note(err)
	}
	if first != nil && (len(elements) == 0 || !bytes.Equal(elements[0].key, first)) {
		w.note(errors.New("a page does not match its parent"))
	}
	for i, e := range elements {
		if w.stopped {
			return
		}
		if e.branch {
			if !w.endsOnly || i == 0 || i == len(elements)-1 {
				w.page(w.read(e.child), e.key)
			}
			continue
		}
		if e.flags != w.flags || bytes.Compare(w.last, e.key) >= 0 {
			w.note(errors.New("a key is invalid or out of order"))
		}
		w.last = e.key
		w.stopped = !w.yield(e.key, e.value)
	}
}

type pageElement struct {
	key, value []byte
	flags      uint32
	branch     bool
	child      uint64
}

// parsePage returns the elements before the first invalid one.
func parsePage(page []byte) (elements []pageElement, _ error) {
	invalid := errors.New("a page is invalid")
	if len(page) < pageHeadBytes {
		return nil, invalid
	}
	order := binary.NativeEndian
	kind := order.Uint16(page[8:])
	count := int(order.Uint16(page[10:]))
	if kind != leafPage && (kind != branchPage || count == 0) || pageHeadBytes+count*elementBytes > len(page) {
		return nil, invalid
	}
	for i := range count {
		rest := page[pageHeadBytes+i*elementBytes:]
		e := pageElement{branch: kind == branchPage}
		place := rest // offset and length of the key
		var valueBytes uint64
		if e.branch {
			e.child = order.Uint64(rest[8:])
		} else {
			e.flags = order.Uint32(rest)
			place = rest[4:]
			valueBytes = uint64(order.Uint32(rest[12:]))
		}
		start := uint64(order.Uint32(place))
		end := start + uint64(order.Uint32(place[4:]))
		if end+valueBytes > uint64(len(rest)) || i == 0 && start != uint64(count*elementBytes) {
			return elements, invalid
		}
		e.key = rest[start:end]
		e.value = rest[end : end+valueBytes]
		elements = append(elements, e)
	}
	return elements, nil
}
