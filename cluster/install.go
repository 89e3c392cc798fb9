package cluster

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"

	"github.com/hashicorp/raft"
)

// position is where a snapshot lies to a log.
type position int

const (
	beyondLog position = iota // the log is empty, ends before it, or has another entry at its index
	withinLog                 // the log has the entry that it ends with
	beforeLog                 // the log begins after it
)

func positionOf(log raft.LogStore, index, term uint64) (position, error) {
	first, errFirst := log.FirstIndex()
	last, errLast := log.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil || last == 0 || last < index {
		return beyondLog, err
	}
	if index < first {
		return beforeLog, nil
	}
	var entry raft.Log
	if err := log.GetLog(index, &entry); err != nil || entry.Term != term {
		return beyondLog, err
	}
	return withinLog, nil
}

// finishInstall empties a log that the newest snapshot does not belong to. Raft puts one that it is sent
// on disk first and empties the log afterwards; a node that died in between would get the entries after
// the snapshot, which leave a gap that no log takes.
func (s *Server) finishInstall() error {
	list, err := s.snaps.List()
	if err != nil || len(list) == 0 || keptTail.planted() {
		return err
	}
	newest := list[0]
	at, errAt := positionOf(s.stores.log, newest.Index, newest.Term)
	first, errFirst := s.stores.log.FirstIndex()
	last, errLast := s.stores.log.LastIndex()
	if err := errors.Join(errAt, errFirst, errLast); err != nil || last == 0 || at != beyondLog {
		return err
	}
	_, content, err := s.snaps.Open(newest.ID)
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", newest.ID, err)
	}
	// No log is given up for a file that somebody has put there by mistake.
	if err := errors.Join(checkSnapshotHead(content, s.identity.ClusterID), content.Close()); err != nil {
		return err
	}
	s.logger.Info("clearing the Raft log after an interrupted snapshot install", "log_ends", last, "snapshot", newest.Index)
	return s.stores.log.DeleteRange(first, last)
}

// declined counts how often in a row a node was offered a snapshot that is older than its own.
type declined struct {
	mu    sync.Mutex // guards what follows
	index uint64
	times int
}

func (d *declined) again(index uint64) (times int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if index != d.index {
		d.index, d.times = index, 0
	}
	d.times++
	return d.times
}

// declineSnapshot answers, in Raft's place, the offer of a snapshot whose content this node has, and reports
// whether it did. Such a one comes late, after the leader has given it up and sent another. Raft would install
// it and empty the log, with entries in it that this node has acknowledged; the paper keeps them (figure 13).
func (s *Server) declineSnapshot(call raft.RPC) bool {
	offer, ok := call.Command.(*raft.InstallSnapshotRequest)
	if !ok {
		return false
	}
	s.trans.inbound.settle()
	term := s.raft.CurrentTerm()
	if offer.Term < term {
		return false // Raft refuses it
	}
	at, err := positionOf(s.stores.log, offer.LastLogIndex, offer.LastLogTerm)
	older := at == beforeLog || s.snaps.latest() > offer.LastLogIndex
	known := at == withinLog || s.hasJustInstalled(offer)
	// A leader that insists on an older one has found nothing in this log that it could go on from.
	if err == nil && !known && (!older || s.declined.again(offer.LastLogIndex) > sameInstallsMax) {
		return false
	}
	_, errRead := io.Copy(io.Discard, call.Reader)
	call.Respond(&raft.InstallSnapshotResponse{Term: term, Success: err == nil}, errors.Join(err, errRead))
	return true
}

// hasJustInstalled reports whether Raft continues from this snapshot. The leader repeats its offer if the install has outlasted its call.
// It is false while Raft remembers a conflicting tail, which only the restart after repeated installs removes.
func (s *Server) hasJustInstalled(offer *raft.InstallSnapshotRequest) bool {
	stats := s.raft.Stats()
	lastLog, err := strconv.ParseUint(stats["last_log_index"], 10, 64)
	return err == nil && lastLog < offer.LastLogIndex && stats["last_snapshot_index"] == strconv.FormatUint(offer.LastLogIndex, 10)
}
