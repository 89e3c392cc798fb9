package journal

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"time"

	"go.etcd.io/bbolt"
)

// A lease waits for Open, so Open reads only the ends of a large file, and inspectLater reads the rest.
const (
	smallFileBytes = 4 << 20
	inspectDelay   = 20 * time.Second // leaves the disk to the node's start
	inspectSlice   = 50 * time.Millisecond

	// bbolt meets unchecked pages meanwhile, and some damage would end the process. So a file beside the journal counts
	// the starts that neither a complete inspection nor Close has followed. At the limit, Open reads everything.
	uncheckedSuffix    = ".unchecked"
	uncheckedStartsMax = 5
)

// inspectAtOpen checks the structure of the file and its newest records, and does not change it.
func (j *Journal) inspectAtOpen() (err error) {
	defer recovered(&err)
	path := j.cfg.Path
	if info, err := os.Stat(path); err == nil && info.Size() == 0 {
		return errors.New("the file is empty")
	}
	pages, err := openPages(path)
	if err != nil {
		return err
	}
	defer func() { _ = pages.file.Close() }() // it was only read
	starts := j.uncheckedStarts()
	// Without a stored list of free pages, bbolt itself walks through all others.
	pages.endsOnly = pages.pages*pages.pageBytes > smallFileBytes && pages.freelist != noFreelist && starts < uncheckedStartsMax
	pages.proceed = func() bool {
		j.cfg.Progress()
		return true
	}
	if err := pages.inspect(); err != nil || len(pages.buckets) == 0 { // none: it was just created
		return err
	}
	if !pages.endsOnly {
		j.setUncheckedStarts(0)
		return inspectRecords(path, math.MaxInt, j.cfg.Progress)
	}
	j.setUncheckedStarts(starts + 1)
	j.partlyInspected = true
	return inspectRecords(path, 0, j.cfg.Progress)
}

func (j *Journal) uncheckedStarts() int {
	raw, _ := os.ReadFile(j.cfg.Path + uncheckedSuffix)
	starts, _ := strconv.Atoi(string(raw)) // zero without a file
	return starts
}

// setUncheckedStarts may fail, because a full disk must not keep a node from starting.
func (j *Journal) setUncheckedStarts(starts int) {
	if starts == 0 {
		_ = os.Remove(j.cfg.Path + uncheckedSuffix)
	} else if err := os.WriteFile(j.cfg.Path+uncheckedSuffix, []byte(strconv.Itoa(starts)), 0o600); err != nil {
		j.cfg.Logger.Warn("cannot record that the audit log is unchecked", "error", err)
	}
}

// distrust makes the next Open read the whole file.
func (j *Journal) distrust() {
	if j.cfg.SetAsideDamaged && !j.distrusted.Swap(true) {
		j.setUncheckedStarts(uncheckedStartsMax)
	}
}

// trust resets the count of unchecked starts, unless something has looked like damage.
func (j *Journal) trust() {
	if !j.distrusted.Load() {
		j.setUncheckedStarts(0)
	}
}

// inspectLater completes inspectAtOpen, and replaces a damaged file as that would have.
func (j *Journal) inspectLater() {
	if !j.rest(inspectDelay) {
		return
	}
	err := j.inspectOpenFile()
	switch {
	case err == nil:
		j.trust()
	case errors.Is(err, errInterrupted):
	case causedByContent(err):
		j.distrust()
		for !j.replaceDamaged(err) && j.rest(inspectDelay) {
		}
	default:
		j.cfg.Logger.Warn("cannot check the audit log", "error", err)
	}
}

// inspectOpenFile uses the disk and a core half of the time.
func (j *Journal) inspectOpenFile() (err error) {
	defer recovered(&err)
	tx, pages, err := j.pinPages()
	if err != nil {
		return err
	}
	defer func() {
		_ = pages.file.Close() // both were only read
		_ = tx.Rollback()
	}()
	began := time.Now()
	pages.proceed = func() bool {
		if time.Since(began) < inspectSlice {
			return true
		}
		open := j.rest(inspectSlice)
		began = time.Now()
		return open && j.db.Load() == tx.DB()
	}
	return pages.inspect()
}

// pinPages returns a reader, and the transaction that keeps its pages from being reused.
func (j *Journal) pinPages() (*bbolt.Tx, *pageReader, error) {
	j.writing.Lock()
	defer j.writing.Unlock()
	tx, err := j.db.Load().Begin(false)
	if err != nil {
		return nil, nil, err
	}
	pages, err := pagesOf(tx, j.cfg.Path)
	if err != nil {
		return nil, nil, errors.Join(err, tx.Rollback())
	}
	return tx, pages, nil
}

// rest returns false once the journal is being closed.
func (j *Journal) rest(d time.Duration) bool {
	select {
	case <-j.stop:
		return false
	case <-time.After(d):
		return true
	}
}

// inspect checks the structure of the file.
func (r *pageReader) inspect() error {
	r.claimFreePages()
	for name := range r.buckets {
		if !slices.Contains([]string{bucketRecords, bucketObjects, bucketBlocks, bucketMeta}, name) {
			return errors.New("a bucket is unknown")
		}
		for key, value := range r.bucket(name) {
			if !wellFormed(name, key, value) {
				return fmt.Errorf("an entry of its %s is invalid", name)
			}
		}
	}
	return r.problem
}

func wellFormed(bucket string, key, value []byte) bool {
	switch {
	case bucket == bucketObjects:
		return len(key) > keyBytes
	case bucket != bucketMeta:
		return len(key) == keyBytes && len(value) >= keyBytes
	case string(key) == keyFormat:
		return string(value) == formatOne || string(value) == formatTwo
	}
	return string(key) == keyFloor || string(key) == keyGaps
}

// inspectRecords checks the last records, and up to plainMax uncompressed ones.
func inspectRecords(path string, plainMax int, progress func()) error {
	db, err := openReadOnly(path)
	if err != nil {
		return err
	}
	defer db.release()
	trial := &Journal{cfg: Config{Progress: progress}}
	trial.db.Store(db.DB)
	if err := trial.view(trial.load); err != nil {
		return err
	}
	err = trial.view(func(tx *bbolt.Tx, cursor *recordCursor) error {
		plain, _ := cursor.plain.First()
		if plain != nil && objectIndex(plain) <= max(trial.floor.index, lastCompressed(tx)) {
			return errors.New("its records are out of order")
		}
		return trial.checkTail(cursor, plainMax)
	})
	if trial.noteDamage(err) { // of a block, which does not stop new records
		return nil
	}
	return err
}
