package telemetry

import "time"

// Types of a Pprof.
const (
	PprofCPU       = "cpu"
	PprofHeap      = "heap"
	PprofGoroutine = "goroutine"
)

// Limits of a Pprof.
const (
	PprofDurationDefault = 10 * time.Second // of a CPU profile
	PprofDurationMin     = time.Second
	PprofDurationMax     = time.Minute
	PprofWait            = 15 * time.Second // for the node, in addition to the duration
	PprofBytesMax        = 16 << 20
)

// Pprof is a runtime profile of a node's agent. It holds call stacks and counts, and no contents of memory.
type Pprof struct {
	Node string `json:"node"`
	Type string `json:"type"` // cpu, heap or goroutine
	Data []byte `json:"data"` // input for go tool pprof
}
