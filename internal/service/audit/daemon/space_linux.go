package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

const (
	day            = 24 * time.Hour
	measureEvery   = 30 * time.Second
	compactEvery   = 10 * time.Second
	compactShare   = 100 // the pause after a compaction is this many times as long, up to compactRetry
	compactRetry   = time.Hour
	firstScrub     = 10 * time.Minute // after the start
	pruningLateMax = 2 * day          // a node with an archive prunes once a day
)

// space compacts, checks and measures this node's audit log.
type space struct {
	node   daemon.Node
	report atomic.Pointer[service.AuditLogReport] // nil: not measured
}

// repeat calls step after a pause, until ctx ends. step returns the next pause.
func repeat(pause time.Duration, step func(context.Context) time.Duration) daemon.Loop {
	return func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(pause):
				pause = step(ctx)
			}
		}
	}
}

func (s *space) scrub(ctx context.Context) time.Duration {
	err := s.node.Cluster.Journal().Scrub(ctx)
	if err != nil && ctx.Err() == nil {
		s.node.Logger.Named("audit").Warn("cannot check the audit log", "error", err)
	}
	return day
}

func (s *space) compact(ctx context.Context) time.Duration {
	available, _ := s.availableBytes() // with 0, the file is only compressed in place
	began := time.Now()
	err := s.node.Cluster.Journal().Compact(ctx, available)
	if err != nil && ctx.Err() == nil {
		s.node.Logger.Named("audit").Warn("cannot compact the audit log", "error", err)
		return compactRetry
	}
	return min(max(compactEvery, compactShare*time.Since(began)), compactRetry)
}

func (s *space) refresh(context.Context) time.Duration {
	report, err := s.measure()
	if err != nil {
		report = service.AuditLogReport{Problem: err.Error()}
	}
	s.report.Store(&report)
	return measureEvery
}

func (s *space) measure() (report service.AuditLogReport, err error) {
	view := s.node.Cluster.State().Read()
	log := s.node.Cluster.Journal()
	size, err := log.Size(view.Time().Add(-day))
	if err != nil {
		return report, err
	}
	available, err := s.availableBytes()
	if err != nil {
		return report, err
	}
	expired, err := log.LastBefore(view.Time().Add(-fsm.Settings(view).JournalRetention - pruningLateMax))
	if err != nil {
		return report, err
	}
	return service.AuditLogReport{FileBytes: size.FileBytes, UsedBytes: size.UsedBytes, DailyBytes: size.RecentBytes,
		AvailableBytes: available, Unpruned: expired > log.Floor()}, nil
}

func (s *space) availableBytes() (int64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(s.node.DataDir, &fs); err != nil {
		return 0, err
	}
	return int64(fs.Bavail) * fs.Frsize, nil
}

func (s *space) collect(g daemon.Gauges) {
	report := s.report.Load()
	if report == nil || report.Problem != "" {
		return
	}
	retention := fsm.Settings(s.node.Cluster.State().Read()).JournalRetention
	g.Set("journal_bytes", "Size of the file of this node's audit log.", float64(report.FileBytes))
	g.Set("journal_daily_bytes", "Estimated space of the audit records of the last 24 hours.", float64(report.DailyBytes))
	g.Set("journal_forecast_bytes", "Size of the audit log after its retention period, at the growth of the last 24 hours.",
		float64(report.ForecastBytes(retention)))
}
