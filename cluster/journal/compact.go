package journal

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
)

// Limits of Compact.
const (
	shrinkGainMin    = 2 << 20   // free bytes in the file that are worth a copy
	shrinkMarginMin  = 256 << 20 // bytes that the copy leaves free on the disk
	copyCommitBytes  = 4 << 20   // of one transaction of the copy
	catchUpRoundsMax = 1000      // of batchRecordsMax records, before a copy gives up on a busy log
)

// copySuffix names the unfinished copy beside the journal's file.
const copySuffix = ".compacting"

// errCopyOutdated abandons a copy, because records were or will be changed before its end.
var errCopyOutdated = errors.New("the copy is outdated")

// Compact compresses the records from before AllowCompression. Then, if much of the file is free and the disk has
// enough availableBytes, it replaces the file with a smaller copy. Reads and writes continue meanwhile.
// It is cheap when there is nothing to do.
func (j *Journal) Compact(ctx context.Context, availableBytes int64) (err error) {
	defer recovered(&err)
	j.compacting.Lock()
	defer j.compacting.Unlock()
	if err := j.compressOld(ctx); err != nil {
		return err
	}
	var total, used int64
	err = j.view(func(tx *bbolt.Tx, _ *recordCursor) error {
		total = tx.Size()
		used = usedBytes(tx)
		return nil
	})
	if err != nil {
		return err
	}
	worthwhile := total-used >= max(used, shrinkGainMin) || hasLongFreelist(total, used)
	if !worthwhile || availableBytes < used+shrinkMarginMin || j.Healthy() != nil {
		return nil
	}
	err = j.shrink(ctx)
	if errors.Is(err, errCopyOutdated) {
		return nil
	}
	return err
}

func (j *Journal) compressOld(ctx context.Context) error {
	for j.compressing.Load() && j.Healthy() == nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		due := false
		err := j.view(func(tx *bbolt.Tx, _ *recordCursor) error {
			runs, err := fullRuns(tx)
			due = len(runs) > 0
			return err
		})
		if err != nil || !due {
			return err
		}
		err = j.update(func(tx *bbolt.Tx, _ *recordCursor) error { return j.compress(tx) })
		if err != nil && !isFull(err) && !errors.Is(err, errNotCompressed) {
			j.mu.Lock()
			j.fail(err)
			j.mu.Unlock()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// shrink copies the file, adds the records that have arrived meanwhile, and renames the copy. After a crash, either file is whole.
func (j *Journal) shrink(ctx context.Context) error {
	path, err := filepath.EvalSymlinks(j.cfg.Path)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(path + copySuffix); err != nil {
		return err
	}
	defer func() { _ = os.Remove(path + copySuffix) }() // the next attempt tries again
	old := j.db.Load()
	fresh, err := openFile(path + copySuffix)
	if err != nil {
		return err
	}
	defer func() { // nothing needs the file that is closed
		if j.db.Load() == fresh {
			_ = old.Close()
		} else {
			_ = fresh.Close()
		}
	}()
	if err := old.View(func(tx *bbolt.Tx) error { return copyBuckets(ctx, fresh, tx) }); err != nil {
		return err
	}
	if err := j.catchUp(ctx, fresh); err != nil {
		return err
	}
	return j.switchTo(ctx, fresh, path)
}

// switchTo blocks writers while it completes the copy and makes it the journal's file.
func (j *Journal) switchTo(ctx context.Context, fresh *bbolt.DB, path string) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	if err := j.catchUp(ctx, fresh); err != nil {
		return err
	}
	if err := os.Rename(fresh.Path(), path); err != nil {
		return err
	}
	j.db.Store(fresh)
	if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil {
		// A power loss could bring back the old file, so no later record would be safe.
		j.unwritable = errors.New("sync the data directory: " + err.Error())
		return j.unwritable
	}
	j.cfg.Logger.Info("compacted the audit log", "path", path)
	return nil
}

func copyBuckets(ctx context.Context, fresh *bbolt.DB, source *bbolt.Tx) error {
	if len(metaValue(source, keyGaps)) > 0 {
		return errCopyOutdated
	}
	return source.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
		cursor := bucket.Cursor()
		key, value := cursor.First()
		copySome := func(tx *bbolt.Tx) error {
			target, err := tx.CreateBucketIfNotExists(name)
			if err != nil {
				return err
			}
			target.FillPercent = 0.95
			for size := 0; key != nil && size < copyCommitBytes; key, value = cursor.Next() {
				if err := target.Put(key, value); err != nil {
					return err
				}
				size += len(key) + len(value)
			}
			return ctx.Err()
		}
		for {
			if err := fresh.Update(copySome); err != nil || key == nil {
				return err
			}
		}
	})
}

// catchUp adds the journal's newer records to its copy.
func (j *Journal) catchUp(ctx context.Context, fresh *bbolt.DB) error {
	for range catchUpRoundsMax {
		more := false
		err := j.view(func(source *bbolt.Tx, cursor *recordCursor) error {
			return fresh.Update(func(tx *bbolt.Tx) (err error) {
				if len(metaValue(source, keyGaps)) > 0 || !bytes.Equal(metaValue(source, keyFloor), metaValue(tx, keyFloor)) {
					return errCopyOutdated
				}
				more, err = copyNewer(tx, cursor)
				if err != nil {
					return err
				}
				return j.compressNew(tx)
			})
		})
		if err != nil || !more {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return errCopyOutdated
}

// copyNewer appends one batch of the records that follow the last one in tx.
func copyNewer(tx *bbolt.Tx, source *recordCursor) (more bool, err error) {
	records := tx.Bucket([]byte(bucketRecords))
	last := lastCompressed(tx)
	if key, _ := records.Cursor().Last(); key != nil {
		last = objectIndex(key)
	}
	key, value := source.Seek(indexKey(last + 1))
	for n := 0; key != nil && n < batchRecordsMax; n++ {
		p, canonical, err := decodeRecord(key, value)
		if err != nil {
			return false, err
		}
		var r api.Record
		if err := json.Unmarshal(canonical, &r); err != nil {
			return false, fmt.Errorf("audit log record %d: %w", p.index, err)
		}
		r.Hash = p.hash
		if err := put(records, tx.Bucket([]byte(bucketObjects)), &r, canonical); err != nil {
			return false, err
		}
		key, value = source.Next()
	}
	return key != nil, nil
}

func metaValue(tx *bbolt.Tx, key string) []byte {
	return tx.Bucket([]byte(bucketMeta)).Get([]byte(key))
}
