//go:build !linux

package writeback

import (
	"errors"
	"os"
)

// exempt is always true, because nodes run only on Linux.
func exempt(*os.File) bool { return true }

func setDirect(*os.File, bool) error { return errors.ErrUnsupported }

func startWriting(*os.File) {}

// CacheMode is the argument of -t for qemu-img.
func CacheMode(string) string { return "writeback" }
