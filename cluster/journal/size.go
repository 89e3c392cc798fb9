package journal

import (
	"encoding/binary"
	"os"
	"time"

	"go.etcd.io/bbolt"
)

// The estimate of the space that records take in bucketObjects.
const (
	sizeSampleRecords = 200
	elementBytes      = 16  // bbolt's header of a key
	objectsFill       = 0.5 // bbolt splits a page in the middle
)

// Size is the space that a journal takes.
type Size struct {
	FileBytes   int64
	UsedBytes   int64 // without free pages, which are filled before the file grows
	RecentBytes int64 // estimated share of the records since the given time
}

// Size measures the journal. Its cost grows with the records since the given time, and not with older ones.
func (j *Journal) Size(since time.Time) (size Size, err error) {
	defer recovered(&err)
	info, err := os.Stat(j.cfg.Path)
	if err != nil {
		return size, err
	}
	size.FileBytes = info.Size()
	after, err := j.LastBefore(since)
	if err != nil {
		return size, err
	}
	var share float64
	var plain int64
	err = j.view(func(tx *bbolt.Tx, cursor *recordCursor) (err error) {
		size.UsedBytes = usedBytes(tx)
		for key, value := cursor.plain.Seek(indexKey(after + 1)); key != nil; key, value = cursor.plain.Next() {
			plain += int64(len(value))
		}
		share, err = objectsShare(cursor)
		return err
	})
	if err != nil {
		return size, err
	}
	stored, content, err := j.blocksAfter(after)
	size.RecentBytes = min(size.UsedBytes, plain+stored+int64(share*float64(plain+content)))
	return size, err
}

// blocksAfter adds up the blocks after an index, as they are stored and uncompressed. Its transactions are short, because no page
// can be reused during one, and unused pages lead to a compaction.
func (j *Journal) blocksAfter(index uint64) (stored, content int64, err error) {
	const blocksMax = 64
	for more := true; more && err == nil; {
		more = false
		err = j.view(func(_ *bbolt.Tx, cursor *recordCursor) error {
			if cursor.blocks == nil {
				return nil
			}
			key, block := cursor.blocks.Seek(indexKey(index + 1))
			for n := 0; key != nil && n < blocksMax; n++ {
				stored += int64(len(block))
				content += contentBytes(block)
				index = binary.BigEndian.Uint64(key)
				key, block = cursor.blocks.Next()
			}
			more = key != nil
			return nil
		})
	}
	return stored, content, err
}

// objectsShare is the ratio of the newest records' space in bucketObjects to their own size.
func objectsShare(cursor *recordCursor) (float64, error) {
	keys := 0
	content := 1
	key, value := cursor.Last()
	for n := 0; key != nil && n < sizeSampleRecords && content < blockBytes; n++ {
		r, err := recordAt(cursor, binary.BigEndian.Uint64(key))
		if err != nil {
			return 0, err
		}
		for _, change := range r.Changes {
			keys += elementBytes + len(objectKey(change.Kind, change.Key, r.Index))
		}
		content += len(value)
		key, value = cursor.Prev()
	}
	return float64(keys) / objectsFill / float64(content), nil
}
