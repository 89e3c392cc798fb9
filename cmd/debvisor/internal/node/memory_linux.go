package node

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	trimEvery     = 10 * time.Second
	quietBytesMax = 16 << 20 // that a quiet node allocates within trimEvery

	garbageBytesMax = 64 << 20 // between two collections, unless gcPercentMin allows more
	gcPercentMin    = 50
)

// trimMemory returns unused memory to the host while the node is quiet, once it has grown by a quarter.
// The runtime alone would keep three times the live heap, and the buffers of a finished backup for minutes.
func trimMemory(ctx context.Context) {
	ticker := time.NewTicker(trimEvery)
	defer ticker.Stop()
	var before, trimmed uint64
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		limitGarbage()
		allocated, held := memoryUse()
		if trimmed = min(trimmed, held); allocated-before <= quietBytesMax && held > trimmed+trimmed/4 {
			runtime.GC() // a sync.Pool survives one collection
			debug.FreeOSMemory()
			_, trimmed = memoryUse()
		}
		before = allocated
	}
}

// memoryUse is the bytes that the process has allocated since its start, and those that it holds now.
func memoryUse() (allocated, held uint64) {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	return s[0].Value.Uint64(), s[1].Value.Uint64() - s[2].Value.Uint64()
}

// limitGarbage lowers gcPercent as the state grows, so that a large one does not take three times its size from the guests.
func limitGarbage() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	percent := 100 * garbageBytesMax / max(1, live[0].Value.Uint64())
	debug.SetGCPercent(int(min(max(percent, gcPercentMin), gcPercent)))
}
