package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/journal"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/diskreserve"
)

const (
	dirSalvaged     = "audit-salvaged" // for the records before a lost one, unless the node has an archive
	salvageRetry    = 10 * time.Minute
	exportGrowthMax = 20          // an export is not compressed, and about this many times as large as the journal's file
	fetchStalled    = time.Minute // without progress, after which missing records are reported
)

// journalRepair is the state of the filling of gaps.
type journalRepair struct {
	mu      sync.Mutex // held during one step
	retryAt time.Time  // of a salvage that has failed
	failing atomic.Pointer[fillFailure]
}

type fillFailure struct {
	since time.Time
	err   error
}

// alone reports whether the cluster has no other member.
func (s *Server) alone() bool {
	servers := s.raft.GetConfiguration().Configuration().Servers
	return len(servers) == 1 && string(servers[0].ID) == s.identity.NodeID
}

// repairStep makes progress on the first gap, and reports whether there may be more to do at once.
func (s *Server) repairStep(ctx context.Context) bool {
	s.repair.mu.Lock()
	defer s.repair.mu.Unlock()
	after, through, missing := s.journal.Gap()
	if !missing {
		s.endRepair()
		return false
	}
	if time.Now().Before(s.repair.retryAt) {
		return false
	}
	var err error
	alone := s.alone()
	if !alone {
		err = s.fillGap(ctx, after, through)
	}
	if alone || err != nil && ctx.Err() == nil && s.journal.Incident().LossAccepted {
		err = s.journal.Salvage(ctx, s.archiveSalvaged)
		if err != nil {
			s.repair.retryAt = time.Now().Add(salvageRetry)
		}
	}
	if err == nil {
		s.repair.failing.Store(nil)
		return ctx.Err() == nil
	}
	s.logger.Warn("the audit log is not complete yet", "after", after, "through", through, "error", err)
	if _, leader := s.raft.LeaderWithID(); leader == "" { // the nodes that have the records are expected back
		s.repair.failing.Store(nil)
		return false
	}
	first := cmp.Or(s.repair.failing.Load(), &fillFailure{since: time.Now()})
	s.repair.failing.Store(&fillFailure{since: first.since, err: err})
	return false
}

// endRepair keeps an accepted loss from applying to a later gap.
func (s *Server) endRepair() {
	if !s.journal.Incident().LossAccepted {
		return
	}
	if err := s.journal.Acknowledge(false); err != nil {
		s.logger.Warn("cannot record the repair of the audit log", "error", err)
	}
}

func (s *Server) archiveSalvaged(ctx context.Context, through uint64) error {
	if s.cfg.Archive != "" {
		return s.archive(ctx, s.cfg.Archive, through)
	}
	info, err := os.Stat(s.dir.file(fileJournal))
	if err != nil {
		return err
	}
	disk, err := diskreserve.File(s.dir.file(fileJournal)).Usage()
	if err != nil {
		return err
	}
	if need := info.Size() * exportGrowthMax; disk.TotalBytes > 0 && disk.FreeBytes < need {
		return fmt.Errorf("saving the older records needs %s in the data directory; free space, or set audit_archive", api.FormatSize(need))
	}
	return s.archive(ctx, s.dir.file(dirSalvaged), through)
}

// JournalDamage says what is wrong with this node's audit log, or is empty. Damage is reported until RepairJournal, even if
// all records were recovered. lossy says that the repair would give up records.
func (s *Server) JournalDamage() (problem string, lossy bool) {
	after, through, missing := s.journal.Gap()
	if f := s.repair.failing.Load(); missing && f != nil && time.Since(f.since) >= fetchStalled {
		return fmt.Sprintf("records %d to %d are missing: %v", after+1, through, f.err), true
	}
	if index := s.journal.DamagedThrough(); index > 0 {
		return fmt.Sprintf("record %d is unreadable or altered, so cluster backups omit the records up to it", index), s.alone()
	}
	if incident := s.journal.Incident(); incident.Reason != "" && !incident.Acknowledged {
		return incidentText(incident, missing), false
	}
	return "", false
}

func incidentText(i journal.Incident, missing bool) string {
	outcome := "all records were recovered"
	if missing {
		outcome = "its records are being recovered"
	} else if i.LostThrough > 0 {
		outcome = fmt.Sprintf("records are lost, so it begins after index %d", i.LostThrough)
	}
	text := fmt.Sprintf("%s (found at %s); %s", i.Reason, i.Time.Format(time.RFC3339), outcome)
	if i.File != "" {
		text += "; the damaged file is kept as " + i.File
	}
	return text
}

// reportDamage is JournalDamage as an error.
func (s *Server) reportDamage() error {
	problem, lossy := s.JournalDamage()
	if problem == "" {
		return nil
	}
	command := cmdline.New("audit repair %s", s.identity.Name)
	if lossy {
		command = command.With("--accept-loss")
	}
	return api.Errorf(api.CodeConflict, "the audit log has damage: %s", problem).
		Do("check the node's disk, then [[run: %s|repair the audit log]]", command)
}

// RepairJournal acknowledges the damage of this node's audit log. If its file has damaged records, it sets the file aside, and
// the records are recovered in the background. It returns the damage, or "" if there was none.
func (s *Server) RepairJournal(acceptLoss bool) (string, error) {
	s.repair.mu.Lock()
	defer s.repair.mu.Unlock()
	problem, lossy := s.JournalDamage()
	if problem == "" {
		return "", nil
	}
	if lossy && !acceptLoss {
		return "", api.Errorf(api.CodeConflict, "no other node can supply the audit log's damaged records: %s", problem).
			Do("[[to export the older records and continue after the damage, run: %s]]",
				cmdline.New("audit repair %s --accept-loss", s.identity.Name))
	}
	if s.journal.DamagedThrough() > 0 {
		if err := s.journal.SetAside(); err != nil {
			return "", err
		}
	}
	s.repair.retryAt = time.Time{}
	return problem, s.journal.Acknowledge(acceptLoss)
}

// backupFloor is the record after which a cluster backup has the audit log. Damage must not cost the backups of the state.
func (s *Server) backupFloor() (uint64, api.Hash, error) {
	index, hash, err := s.journal.IntactFloor()
	end, endHash := s.journal.LastMissing()
	problem, _ := s.JournalDamage()
	if end > index && (problem != "" || s.alone()) {
		return end, endHash, nil
	}
	return index, hash, err
}
