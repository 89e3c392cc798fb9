package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"
)

// blocksPerCommitMax bounds the work that compression adds to one transaction.
const blocksPerCommitMax = 32

// errNotCompressed means that records stay as they are. The transaction is still valid.
var errNotCompressed = errors.New("cannot compress the audit log")

// AllowCompression lets the journal change its file to format 2, which releases before cluster version 3 cannot open.
// New records are then compressed as they arrive, and existing ones by Compact.
func (j *Journal) AllowCompression() { j.compressing.Store(true) }

// compressNew compresses in a transaction that has added records. A damaged old record must not stop new ones: Compact reports it.
func (j *Journal) compressNew(tx *bbolt.Tx) error {
	if !j.compressing.Load() {
		return nil
	}
	err := j.compress(tx)
	if errors.Is(err, errNotCompressed) {
		return nil
	}
	return err
}

// compress moves the oldest plain records into blocks.
func (j *Journal) compress(tx *bbolt.Tx) error {
	runs, err := fullRuns(tx)
	if err != nil {
		return err
	}
	blocks := make([][]byte, len(runs))
	for i, run := range runs {
		blocks[i], err = encodeBlock(&j.codecs, run)
		if err != nil {
			return fmt.Errorf("%w: %w", errNotCompressed, err)
		}
	}
	for i, run := range runs {
		if err := putBlock(tx, run[len(run)-1].key, blocks[i]); err != nil {
			return err
		}
	}
	plain := tx.Bucket([]byte(bucketRecords))
	for _, r := range slices.Backward(slices.Concat(runs...)) { // bbolt moves everything behind a deleted key
		if err := plain.Delete(r.key); err != nil {
			return err
		}
	}
	return nil
}

// fullRuns returns the oldest plain records, in runs that fill a block each. It stops at a gap, so that no record
// is ever inserted among compressed ones. The last record stays plain, because Open needs it.
func fullRuns(tx *bbolt.Tx) ([][]storedRecord, error) {
	gaps, err := decodeGaps(metaValue(tx, keyGaps))
	if err != nil {
		return nil, err
	}
	var runs [][]storedRecord
	var run []storedRecord
	size := 0
	plain := tx.Bucket([]byte(bucketRecords)).Cursor()
	for key, value := plain.First(); key != nil && len(runs) < blocksPerCommitMax; key, value = plain.Next() {
		p, _, err := decodeRecord(key, value)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errNotCompressed, err)
		}
		if len(gaps) > 0 && p.index > gaps[0].from.index {
			break
		}
		if size >= blockBytes {
			runs = append(runs, run)
			run = nil
			size = 0
		}
		run = append(run, storedRecord{key: key, value: value})
		size += len(value)
	}
	return runs, nil
}

func putBlock(tx *bbolt.Tx, key, block []byte) error {
	blocks, err := tx.CreateBucketIfNotExists([]byte(bucketBlocks))
	if err != nil {
		return err
	}
	if err := tx.Bucket([]byte(bucketMeta)).Put([]byte(keyFormat), []byte(formatTwo)); err != nil {
		return err
	}
	return blocks.Put(key, block)
}

// lastCompressed is the index of the newest record in a block, or 0.
func lastCompressed(tx *bbolt.Tx) uint64 {
	blocks := tx.Bucket([]byte(bucketBlocks))
	if blocks == nil {
		return 0
	}
	key, _ := blocks.Cursor().Last()
	if key == nil {
		return 0
	}
	return binary.BigEndian.Uint64(key)
}

// dropThrough deletes the records at or below index. A block that also has later records is written again with these.
func dropThrough(tx *bbolt.Tx, cursor *recordCursor, index uint64) error {
	cursor.Seek(indexKey(index + 1))
	if cursor.inBlock && cursor.offset > 0 {
		rest, err := encodeBlock(cursor.codecs, cursor.block.records[cursor.offset:])
		if err != nil {
			return err
		}
		if err := putBlock(tx, cursor.block.key, rest); err != nil {
			return err
		}
	}
	last := indexKey(index)
	for _, name := range []string{bucketBlocks, bucketRecords} {
		bucket := tx.Bucket([]byte(name))
		if bucket == nil {
			continue
		}
		oldest := bucket.Cursor()
		for key, _ := oldest.First(); key != nil && bytes.Compare(key, last) <= 0; key, _ = oldest.First() {
			if err := oldest.Delete(); err != nil {
				return err
			}
		}
	}
	return nil
}
