//go:build !linux

package localfs

import "os"

func changeTime(os.FileInfo) int64 { return 0 }

func nextData(_ *os.File, offset, size int64) (start, end int64) { return min(offset, size), size }
