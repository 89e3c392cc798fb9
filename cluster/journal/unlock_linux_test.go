package journal

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

func lockedFile(t *testing.T) (string, *readOnlyFile) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "journal.db")
	if err := Begin(path); err != nil {
		t.Fatal(err)
	}
	reader, err := openReadOnly(path)
	if err != nil {
		t.Fatal(err)
	}
	return path, reader
}

// Between fork and exec, a child process has a copy of every descriptor.
func TestAnInheritedDescriptorKeepsNoLock(t *testing.T) {
	t.Parallel()
	path, reader := lockedFile(t)
	inherited, err := unix.Dup(int(reader.file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(inherited) }()
	reader.release()

	db, err := openFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestALockedFileIsNotCalledDamaged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, reader := lockedFile(t)
		defer reader.release()
		_, err := Open(Config{Path: path, SetAsideDamaged: true})
		if err == nil || !strings.Contains(err.Error(), "another process") || strings.Contains(err.Error(), "move it") {
			t.Errorf("got %v, want advice about the other process", err)
		}
	})
}

func TestTheFileGrowsBesideALongRead(t *testing.T) {
	t.Parallel()
	db, err := openFile(filepath.Join(t.TempDir(), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	err = db.View(func(*bbolt.Tx) error { // a writer that needs a larger map would wait for ever
		return db.Update(func(tx *bbolt.Tx) error {
			if err := prepare(tx); err != nil {
				return err
			}
			return tx.Bucket([]byte(bucketRecords)).Put(indexKey(1), make([]byte, 8<<20))
		})
	})
	if err != nil || db.Close() != nil {
		t.Fatal(err)
	}
}
