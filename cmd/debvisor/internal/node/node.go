// Package node is the daemon that runs on every machine of a cluster. It reads the configuration, and wires Raft, the
// leader's loops, the agent, the adapters and the API together. It knows nothing of the command line, and runs on Linux only.
package node

import (
	"io"
	"time"
)

// DataDirDefault is the data directory of a node whose configuration names none.
const DataDirDefault = "/var/lib/debvisor"

// Process is what a node needs from the program that runs it.
type Process struct {
	Version string              // release of the program
	Env     func(string) string // reads an environment variable
	Log     io.Writer           // receives the log
	Now     func() time.Time    // clock of the log
}
