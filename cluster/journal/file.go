package journal

import (
	"errors"
	"math"
	"runtime"
	"runtime/debug"
	"syscall"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
)

// growBytes is the step in which the file grows.
const growBytes = 256 << 10

// mapBytes of address space are reserved for the file, which takes no memory. A writer that needed a larger map would wait for
// every reader, such as a verification or a compaction, and lease renewals would fail meanwhile.
const mapBytes = min(128<<30, math.MaxInt/4)

func openFile(path string) (*bbolt.DB, error) {
	options := &bbolt.Options{Timeout: openTimeout, FreelistType: bbolt.FreelistMapType}
	if runtime.GOOS == "linux" { // Windows would extend the file
		options.InitialMmapSize = mapBytes
	}
	db, err := bbolt.Open(path, 0o600, options)
	if errors.Is(err, syscall.ENOMEM) { // the address space is limited
		options.InitialMmapSize = 0
		db, err = bbolt.Open(path, 0o600, options)
	}
	if err != nil {
		return nil, err
	}
	db.AllocSize = growBytes
	return db, nil
}

// view reads the current file, which Compact may replace at any time.
func (j *Journal) view(read func(*bbolt.Tx, *recordCursor) error) (err error) {
	defer j.distrustIfCorrupt(&err)
	defer recovered(&err)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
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
func (j *Journal) update(write func(*bbolt.Tx, *recordCursor) error) (err error) {
	defer j.distrustIfCorrupt(&err)
	defer recovered(&err)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	j.writing.Lock()
	defer j.writing.Unlock()
	if j.unwritable != nil {
		return j.unwritable
	}
	return j.db.Load().Update(func(tx *bbolt.Tx) error {
		// The stored list of free pages spares Open a walk through the file. Each commit writes it whole, so a long one waits for Compact.
		tx.DB().NoFreelistSync = hasLongFreelist(tx.Size(), usedBytes(tx))
		return j.withCursor(tx, write)
	})
}

func (j *Journal) distrustIfCorrupt(err *error) {
	if errors.Is(*err, errCorrupt) {
		j.distrust()
	}
}

// A file is too large if more than freeBytesMax, and more than one in freeShareMax of its bytes, are free.
const (
	freeBytesMax = 64 << 20
	freeShareMax = 16
)

func hasLongFreelist(totalBytes, usedBytes int64) bool {
	return totalBytes-usedBytes > max(freeBytesMax, totalBytes/freeShareMax)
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
