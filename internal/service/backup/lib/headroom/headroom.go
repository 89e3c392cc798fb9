// Package headroom says how much space replication leaves free for guests and the Raft log.
package headroom

import "github.com/debvisor/debvisor/api"

const (
	share    = 20
	bytesMax = 4 * api.GiB
)

// Bytes is the space that stays free in a pool or file system of that size, in addition to the pool's reserve.
func Bytes(totalBytes int64) int64 { return min(totalBytes/share, bytesMax) }
