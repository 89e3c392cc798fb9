package cluster

import (
	"errors"
	"fmt"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Survivor is what the node in a data directory would bring back of a cluster.
type Survivor struct {
	ClusterID string `json:"cluster_id"`
	Node      string `json:"node"`
	Index     uint64 `json:"index"` // of the last entry in its log
	Term      uint64 `json:"term"`  // of that entry: of several survivors the one with the highest term, then index, knows most
}

// Recover has the node of a data directory go on as the only voter when it is
// opened next, with every entry that its log has. The others must not run any
// more, or not with the data that they have: two halves of a cluster would both
// believe that they are all of it. With look it changes nothing. It refuses a
// directory that is in use.
func Recover(cfg Config, reason string, look bool) (out Survivor, err error) {
	d, err := openDir(cfg.DataDir)
	if err != nil {
		return out, err
	}
	defer d.close()
	id, err := d.identity()
	if err != nil {
		return out, err
	}
	out.ClusterID, out.Node = id.ClusterID, id.Name
	if out.Index, out.Term, err = lastEntry(cfg, d, id); err != nil || look {
		return out, err
	}
	var p pending
	if d.exists(filePending) {
		if err := d.readJSON(filePending, &p); err != nil {
			return out, err
		}
		if p.Recover == nil {
			return out, api.Errorf(api.CodeConflict, "the cluster in %s has never been started, so there is nothing to recover", cfg.DataDir).
				Do("start its agent")
		}
	}
	p = pending{RequestID: "recover-" + uuid.NewString(), Recover: &fsm.ClusterRecover{Node: id.Name, Reason: api.CleanText(reason, api.TextLengthMax)}}
	return out, d.writeJSON(filePending, p)
}

// lastEntry is where a node's log ends.
func lastEntry(cfg Config, d *dataDir, id Identity) (index, term uint64, err error) {
	logger := hclog.NewNullLogger()
	s, err := openStores(d, id.LogStore, logger, newGuard(cfg.withDefaults().StoreDeadline, func(error) {}), nil)
	if err != nil {
		return 0, 0, err
	}
	defer s.close()
	snaps, err := openSnapshots(d, logger, func(Fatal) {})
	if err != nil {
		return 0, 0, err
	}
	all, err := snaps.List()
	if err != nil {
		return 0, 0, fmt.Errorf("list snapshots: %w", err)
	}
	for _, snapshot := range all {
		if snapshot.Index > index {
			index, term = snapshot.Index, snapshot.Term
		}
	}
	last, err := s.log.LastIndex()
	if err != nil || last <= index {
		return index, term, err
	}
	if at, err := positionOf(s.log, index, term); err != nil || at == beyondLog {
		return index, term, err // the next start empties that log
	}
	var entry raft.Log
	if err := s.log.GetLog(last, &entry); err != nil {
		return 0, 0, fmt.Errorf("read the end of the log: %w", err)
	}
	return last, entry.Term, nil
}

// recoverAlone makes this node the only voter, if that was asked for and its first
// entry is not committed yet. It may be interrupted anywhere, and done again.
func (s *Server) recoverAlone(config *raft.Config) error {
	var p pending
	if err := s.dir.readJSON(filePending, &p); err != nil || p.Recover == nil {
		return err
	}
	s.logger.Warn("recovering the cluster with this node as its only voter")
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: config.LocalID, Address: raft.ServerAddress(s.self)}}}
	replay := &replaying{machine: &machine{state: fsm.New(), journal: s.journal, clusterID: s.identity.ClusterID, fatal: s.end}, log: s.stores.log}
	if err := raft.RecoverCluster(config, replay, s.stores.log, s.stores.stable, s.snaps, s.trans, only); err != nil {
		return damaged(s.dir, fmt.Errorf("recover the cluster: %w", err))
	}
	return nil
}

// replaying is a machine that is given entries of users alone, and takes the
// others from the log, so that its state is at the index where the log ends.
type replaying struct {
	*machine
	log    raft.LogStore
	failed error
}

// Apply implements raft.FSM.
func (r *replaying) Apply(entry *raft.Log) any {
	r.fill(entry.Index)
	return r.machine.Apply(entry)
}

// Snapshot implements raft.FSM.
func (r *replaying) Snapshot() (raft.FSMSnapshot, error) {
	last, err := r.log.LastIndex()
	if err != nil {
		return nil, err
	}
	r.fill(last + 1)
	if r.failed != nil {
		return nil, r.failed
	}
	return r.machine.Snapshot()
}

// fill applies what stands in the log between the state and an index.
func (r *replaying) fill(until uint64) {
	for index := r.state.Index() + 1; index < until; index++ {
		var entry raft.Log
		if err := r.log.GetLog(index, &entry); err != nil {
			r.failed = errors.Join(r.failed, fmt.Errorf("read entry %d: %w", index, err))
			return
		}
		r.machine.Apply(&entry)
	}
}
