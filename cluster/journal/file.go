package journal

import (
	"errors"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
)

// growBytes is the step in which the file grows.
const growBytes = 256 << 10

func openFile(path string) (*bbolt.DB, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: openTimeout, FreelistType: bbolt.FreelistMapType, NoFreelistSync: true})
	if err != nil {
		return nil, err
	}
	db.AllocSize = growBytes
	return db, nil
}

// view reads the current file, which Compact may replace at any time.
func (j *Journal) view(read func(*bbolt.Tx, *recordCursor) error) error {
	for {
		db := j.db.Load()
		err := db.View(func(tx *bbolt.Tx) error { return j.withCursor(tx, read) })
		if !errors.Is(err, bbolterrors.ErrDatabaseNotOpen) || db == j.db.Load() {
			j.noteDamage(err)
			return err
		}
	}
}

// update changes the current file in one transaction.
func (j *Journal) update(write func(*bbolt.Tx, *recordCursor) error) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	if j.unwritable != nil {
		return j.unwritable
	}
	return j.db.Load().Update(func(tx *bbolt.Tx) error { return j.withCursor(tx, write) })
}

func (j *Journal) closeFile() error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.db.Load().Close()
}

// usedBytes is the size of the file without its free pages.
func usedBytes(tx *bbolt.Tx) int64 {
	return max(0, tx.Size()-int64(tx.DB().Stats().FreeAlloc))
}
