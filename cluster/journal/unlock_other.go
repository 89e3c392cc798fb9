//go:build !linux

package journal

import "os"

// unlock leaves the lock until the file is closed. Nodes run only on Linux.
func unlock(*os.File) {}
