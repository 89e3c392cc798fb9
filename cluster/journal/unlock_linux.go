package journal

import (
	"os"

	"golang.org/x/sys/unix"
)

func unlock(file *os.File) {
	_ = unix.Flock(int(file.Fd()), unix.LOCK_UN) // otherwise the lock ends with the last descriptor
}
