//go:build unix

// Package filelock releases the locks of flock(2).
package filelock

import (
	"os"
	"syscall"
)

// Release unlocks the file and closes it. Closing alone is not enough: a child process that is just starting has a copy of every
// descriptor, and would keep the lock until it runs its program.
func Release(file *os.File) error {
	_ = syscall.Flock(int(file.Fd()), syscall.LOCK_UN) // on a failure, the lock still ends with the last descriptor
	return file.Close()
}
