package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/backoff"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/diskreserve"
)

const spacePoll = time.Second

// WriteProblem is nil, or an *api.Error that says why this node's data directory is full or cannot be written.
// A node that is only full still commits from its reserve; Journal().Healthy() fails once it cannot.
func (s *Server) WriteProblem() error {
	if p := s.stores.guard.poison.Load(); p != nil {
		return *p
	}
	if g := s.stores.guard; g.slow() {
		return api.Errorf(api.CodeUnavailable, "the disk of the Raft log has not answered for more than %v", g.deadline).
			Do("check the disk that holds the data directory, and what else uses it")
	}
	if err := s.journal.Healthy(); err != nil {
		return err
	}
	if s.dir.reserve.Full() {
		return s.errFull()
	}
	return nil
}

// writeReason is WriteProblem as text, or empty.
func (s *Server) writeReason() string {
	if err := s.WriteProblem(); err != nil {
		return err.Error()
	}
	return ""
}

func (s *Server) errFull() error {
	return api.Errorf(api.CodeUnavailable, "the data directory of %s is full: no space left on device", s.identity.Name).
		Do("free space on its disk, e.g. [[with %s|by emptying the trash]]; the node resumes automatically", cmdline.New("trash purge"))
}

// openReserve makes room for a start on a full disk. watchSpace allocates the reserve, after the log has its space.
func (d *dataDir) openReserve(cfg *Config) {
	if cfg.ReserveBytes <= 0 {
		return
	}
	disk := cfg.reserveDisk
	if disk == nil {
		disk = diskreserve.File(d.file(fileReserve))
	}
	d.reserve = diskreserve.New(disk, cfg.ReserveBytes)
	d.reserve.MakeRoom(0)
}

// watchSpace maintains the reserve, and logs when the disk becomes full or has space again.
func (s *Server) watchSpace(ctx context.Context) {
	reserve := s.dir.reserve
	if reserve == nil {
		return
	}
	warned := false
	for {
		wasFull := reserve.Full()
		err := reserve.Check()
		if err != nil && !warned {
			s.logger.Warn("cannot reserve space in the data directory", "error", err)
		}
		warned = err != nil
		switch full := reserve.Full(); {
		case full && !wasFull:
			s.logger.Error("using the reserved disk space", "path", s.dir.path, "error", s.errFull())
		case wasFull && !full:
			s.logger.Info("the data directory has free space again", "path", s.dir.path)
		}
		if !backoff.Sleep(ctx, spacePoll) {
			return
		}
	}
}

// admitWhenFull refuses a user's new objects on a full node, and makes room for the work that their other changes cause.
// It does not apply to forwarded entries: one full leader must not stop the cluster.
func (s *Server) admitWhenFull(e *fsm.Entry) error {
	if e.Auth == nil || !s.dir.reserve.Full() {
		return nil
	}
	if needsSpace(fsm.Operation{Op: e.Op, Body: e.Body}) {
		return s.errFull()
	}
	s.dir.reserve.MakeRoom(0)
	return nil
}

// needsSpace reports whether an operation creates an object that does not help with a full disk.
// Edits pass, because a deletion may depend on one, such as detaching a volume.
func needsSpace(o fsm.Operation) bool {
	switch o.Op {
	case fsm.ApplyMany.Op():
		var many fsm.Operations
		err := json.Unmarshal(o.Body, &many)
		return err != nil || slices.ContainsFunc(many.Operations, needsSpace)
	case fsm.MakeImage.Op(), fsm.RestoreBackup.Op(), fsm.RebuildVM.Op(), fsm.BeginImport.Op():
		return true
	}
	kind, put := strings.CutSuffix(o.Op, ".put")
	if !put || kind == api.KindSilence || kind == api.KindPool || kind == api.KindBackupStore {
		return false
	}
	var meta api.Meta
	err := json.Unmarshal(o.Body, &meta)
	return err != nil || meta.Modified == 0
}

// reservingMeta makes room for each new segment of the WAL, which commits its list of segments and then preallocates the file.
// The room must be there beforehand: a failed write of the log is never retried.
type reservingMeta struct {
	types.MetaStore
	reserve *diskreserve.Reserve
	nextID  uint64 // the WAL serializes its calls
}

// Load implements types.MetaStore.
func (m *reservingMeta) Load(dir string) (types.PersistentState, error) {
	state, err := m.MetaStore.Load(dir)
	m.nextID = state.NextSegmentID
	return state, err
}

// CommitState implements types.MetaStore.
func (m *reservingMeta) CommitState(state types.PersistentState) error {
	m.reserve.MakeRoom(0)
	if err := m.MetaStore.CommitState(state); err != nil {
		return err
	}
	if n := len(state.Segments); n > 0 && state.NextSegmentID != m.nextID {
		m.reserve.MakeRoom(int64(state.Segments[n-1].SizeLimit))
	}
	m.nextID = state.NextSegmentID
	return nil
}

// reservingLog makes room before each append to a log that does not preallocate.
type reservingLog struct {
	raft.LogStore
	reserve *diskreserve.Reserve
}

// StoreLogs implements raft.LogStore.
func (l reservingLog) StoreLogs(logs []*raft.Log) error {
	var bytes int64
	for _, entry := range logs {
		bytes += int64(len(entry.Data))
	}
	l.reserve.MakeRoom(2 * bytes) // bbolt leaves pages half empty
	return l.LogStore.StoreLogs(logs)
}
