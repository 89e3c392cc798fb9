package node

import (
	"github.com/debvisor/debvisor/cluster"
	auditdaemon "github.com/debvisor/debvisor/internal/service/audit/daemon"
	historydaemon "github.com/debvisor/debvisor/internal/service/history/daemon"
)

// Reset prepares a data directory for a new node and returns where the files of the former one are now.
// Guest records and audit positions go with them, because they refer to the log of the former cluster.
func Reset(dataDir string) (string, error) {
	return cluster.Reset(dataDir, DirLease, auditdaemon.Dir, historydaemon.Dir, FilePlace)
}
