package node

import "github.com/debvisor/debvisor/cluster"

// Reset prepares a data directory for a new node and returns where the files of the former one are now.
// Guest records and audit positions go with them, because they refer to the log of the former cluster.
func Reset(dataDir string) (string, error) {
	return cluster.Reset(dataDir, DirLease, auditDir, metricsDir, FilePlace)
}
