package diskreserve

const (
	headroomShare    = 20
	headroomBytesMax = 4 << 30
)

// Headroom is the space that bulk writers leave free for guests and the Raft log, in a pool or file system of that size.
// It comes in addition to any reserve.
func Headroom(totalBytes int64) int64 { return min(totalBytes/headroomShare, headroomBytesMax) }
