package journal

import (
	"os"

	"go.etcd.io/bbolt"
)

// readOnlyFile is a bbolt file under a shared lock.
type readOnlyFile struct {
	*bbolt.DB
	file *os.File
}

func openReadOnly(path string) (*readOnlyFile, error) {
	f := &readOnlyFile{}
	open := func(name string, flag int, mode os.FileMode) (*os.File, error) {
		file, err := os.OpenFile(name, flag, mode)
		f.file = file
		return file, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: openTimeout, OpenFile: open})
	if err != nil {
		return nil, err
	}
	f.DB = db
	return f, nil
}

// release unlocks and closes the file. bbolt would only close it, so a child process that is just starting would keep the lock.
func (f *readOnlyFile) release() {
	unlock(f.file)
	_ = f.Close() // it was only read
}
