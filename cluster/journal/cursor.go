package journal

import (
	"bytes"
	"encoding/binary"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// recordCursor moves over all records as a bbolt cursor moves over bucketRecords. The compressed records come first.
// A result is valid until the next move. A damaged block looks like the end of the log, and withCursor reports it.
type recordCursor struct {
	plain   *bbolt.Cursor
	blocks  *bbolt.Cursor // nil in format 1
	codecs  *codecPool
	block   decodedBlock
	inBlock bool
	offset  int // in block.records
	err     error
}

// withCursor returns the error of a damaged block that use came across, or else the error of use.
func (j *Journal) withCursor(tx *bbolt.Tx, use func(*bbolt.Tx, *recordCursor) error) error {
	c := &recordCursor{plain: tx.Bucket([]byte(bucketRecords)).Cursor(), codecs: &j.codecs}
	if blocks := tx.Bucket([]byte(bucketBlocks)); blocks != nil {
		c.blocks = blocks.Cursor()
	}
	err := use(tx, c)
	if c.err != nil {
		return c.err
	}
	return err
}

func (c *recordCursor) First() (key, value []byte) { return c.Seek(indexKey(0)) }

// firstIndex is the index of the oldest record, or 0. It decodes no block.
func (c *recordCursor) firstIndex() uint64 {
	if c.blocks != nil {
		if _, block := c.blocks.First(); block != nil {
			return binary.BigEndian.Uint64(block)
		}
	}
	if key, _ := c.plain.First(); key != nil {
		return binary.BigEndian.Uint64(key)
	}
	return 0
}

func (c *recordCursor) Last() (key, value []byte) { return c.orLastCompressed(c.plain.Last()) }

// Seek moves to the first record at or after target.
func (c *recordCursor) Seek(target []byte) (key, value []byte) {
	c.inBlock = false
	if c.blocks != nil && c.enter(c.blocks.Seek(target)) {
		offset, _ := slices.BinarySearchFunc(c.block.records, target, func(r storedRecord, target []byte) int {
			return bytes.Compare(r.key, target)
		})
		return c.moveTo(offset)
	}
	if c.err != nil {
		return nil, nil
	}
	return c.plain.Seek(target)
}

// Get returns nil if there is no record with this key.
func (c *recordCursor) Get(key []byte) []byte {
	found, value := c.Seek(key)
	if !bytes.Equal(found, key) {
		return nil
	}
	return value
}

func (c *recordCursor) Next() (key, value []byte) {
	if !c.inBlock {
		return c.plain.Next()
	}
	if c.offset+1 < len(c.block.records) {
		return c.moveTo(c.offset + 1)
	}
	if c.enter(c.blocks.Next()) {
		return c.moveTo(0)
	}
	if c.err != nil {
		return nil, nil
	}
	return c.plain.First()
}

func (c *recordCursor) Prev() (key, value []byte) {
	if !c.inBlock {
		return c.orLastCompressed(c.plain.Prev())
	}
	if c.offset > 0 {
		return c.moveTo(c.offset - 1)
	}
	if c.enter(c.blocks.Prev()) {
		return c.moveTo(len(c.block.records) - 1)
	}
	return nil, nil
}

// orLastCompressed passes a plain record on. If there is none, it moves to the end of the last block.
func (c *recordCursor) orLastCompressed(key, value []byte) ([]byte, []byte) {
	c.inBlock = false
	if key == nil && c.blocks != nil && c.enter(c.blocks.Last()) {
		return c.moveTo(len(c.block.records) - 1)
	}
	return key, value
}

// enter reports whether the block exists and is intact.
func (c *recordCursor) enter(key, block []byte) bool {
	c.inBlock = false
	if key == nil {
		return false
	}
	if err := c.block.load(c.codecs, key, block); err != nil {
		last := binary.BigEndian.Uint64(key)
		cause := api.Errorf(api.CodeInternal, "the audit log is damaged in the block that ends at index %d: %v", last, err).
			Do("compare with another node's audit log[[: %s]]", cmdline.New("audit verify --addr NODE"))
		c.err = damageError{cause, last}
		return false
	}
	c.inBlock = true
	return true
}

func (c *recordCursor) moveTo(offset int) (key, value []byte) {
	c.offset = offset
	r := c.block.records[offset]
	return r.key, r.value
}
