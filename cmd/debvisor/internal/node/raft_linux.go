package node

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

// Bounds of the block raft.
const (
	raftEntriesMin      = 16
	raftEntriesMax      = 1_000_000 // a start reads them all
	snapshotIntervalMin = 100 * time.Millisecond
	snapshotIntervalMax = time.Hour
)

// raftConfig is how long this node's log gets. What is left out is as cluster.Config says.
type raftConfig struct {
	SnapshotThreshold *int64 `hcl:"snapshot_threshold,optional"` // log entries between two snapshots; default 16384
	SnapshotInterval  string `hcl:"snapshot_interval,optional"`  // how often to check whether a snapshot is due; default "30s"
	TrailingLogs      *int64 `hcl:"trailing_logs,optional"`      // entries kept after a snapshot, for nodes that lag; default 10240
}

// into sets what the block says, if there is one, or tells what is wrong with it.
func (r *raftConfig) into(c *cluster.Config) error {
	if r == nil {
		return nil
	}
	for _, f := range []struct {
		field   string
		entries *int64
		into    *uint64
	}{{"raft.snapshot_threshold", r.SnapshotThreshold, &c.SnapshotEntries}, {"raft.trailing_logs", r.TrailingLogs, &c.TrailingEntries}} {
		if f.entries == nil {
			continue
		}
		if *f.entries < raftEntriesMin || *f.entries > raftEntriesMax {
			return api.Invalid(f.field, "invalid value %d", *f.entries).Allow("%d to %d entries", raftEntriesMin, raftEntriesMax)
		}
		*f.into = uint64(*f.entries)
	}
	if r.SnapshotInterval == "" {
		return nil
	}
	every, err := time.ParseDuration(r.SnapshotInterval)
	if err != nil || every < snapshotIntervalMin || every > snapshotIntervalMax {
		return api.Invalid("raft.snapshot_interval", "invalid value %q", r.SnapshotInterval).Allow(`a duration from %v to %v, e.g. "30s"`,
			snapshotIntervalMin, snapshotIntervalMax)
	}
	c.SnapshotEvery = every
	return nil
}
