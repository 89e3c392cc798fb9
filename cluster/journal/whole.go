package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
)

// Begin makes an empty file of bbolt where there is none. bbolt itself would leave half of
// one if the power went just then, and never open it again.
func Begin(path string) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() > 0 {
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	fresh := path + ".new"
	if err := os.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err // of an attempt that was interrupted
	}
	db, err := bbolt.Open(fresh, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	if err := os.Rename(fresh, path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Whole reads every page of a file of bbolt, and returns an error when one makes no
// sense. bbolt itself looks at them in a goroutine of its own when it opens the file, and
// its panic there would end the process without a word on what to do. A file that does
// not exist is whole, and so is an empty one.
func Whole(path string) (err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	defer recovered(&err)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // of a page behind the end of the file
	db, err := openReadOnly(path)
	if err != nil {
		return err
	}
	defer db.release()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			if err := b.ForEach(func(_, _ []byte) error { return nil }); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	})
}
