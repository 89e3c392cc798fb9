package libvirt

import (
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/internal/service/migration/lib/converge"
	"github.com/debvisor/debvisor/plugins"
)

// throttleParams sets the steps of auto-converge.
func throttleParams() []libvirt.TypedParam {
	first := libvirt.NewTypedParamValueInt(converge.ThrottleFirst)
	step := libvirt.NewTypedParamValueInt(converge.ThrottleStep)
	return []libvirt.TypedParam{
		{Field: libvirt.MigrateParamAutoConvergeInitial, Value: *first},
		{Field: libvirt.MigrateParamAutoConvergeIncrement, Value: *step},
	}
}

// jobStats are the numbers of virDomainGetJobStats, by their names.
type jobStats map[string]int64

func parseJobStats(params []libvirt.TypedParam) jobStats {
	stats := jobStats{}
	for _, p := range params {
		switch n := p.Value.I.(type) {
		case uint64:
			stats[p.Field] = int64(n)
		case int32:
			stats[p.Field] = int64(n)
		}
	}
	return stats
}

func (s jobStats) afterFirstPass() bool { return s[libvirt.DomainJobMemoryIteration] > 1 }

// stuckSince reports whether nothing was sent since an earlier reading, in a phase in which the guest may be paused.
func (s jobStats) stuckSince(earlier jobStats) bool {
	return s.afterFirstPass() && s[libvirt.DomainJobDataProcessed] == earlier[libvirt.DomainJobDataProcessed]
}

func (s jobStats) progress() plugins.Progress {
	if s[libvirt.DomainJobMemoryTotal] == 0 {
		return plugins.Progress{TotalBytes: s[libvirt.DomainJobDiskTotal], LeftBytes: s[libvirt.DomainJobDiskRemaining], Disks: true}
	}
	return plugins.Progress{
		TotalBytes:      s[libvirt.DomainJobMemoryTotal],
		LeftBytes:       s[libvirt.DomainJobMemoryRemaining],
		ThrottlePercent: int(s[libvirt.DomainJobAutoConvergeThrottle]),
	}
}

// convergence follows the copy of the disks, and then that of the memory.
type convergence struct {
	disks, memory converge.Monitor
}

// observe returns nil while the migration may still converge.
func (c *convergence) observe(stats jobStats) *converge.Stall {
	sample := converge.Sample{Elapsed: time.Duration(stats[libvirt.DomainJobTimeElapsed]) * time.Millisecond}
	if stats.afterFirstPass() {
		pages := stats[libvirt.DomainJobMemoryNormal] + stats[libvirt.DomainJobMemoryConstant]
		sample.CopiedBytes = pages * stats[libvirt.DomainJobMemoryPageSize]
		sample.RemainingBytes = stats[libvirt.DomainJobMemoryRemaining]
		sample.ThrottlePercent = stats.progress().ThrottlePercent
		return c.memory.Observe(sample)
	}
	if stats[libvirt.DomainJobMemoryTotal] > 0 {
		return nil
	}
	sample.CopiedBytes = stats[libvirt.DomainJobDiskProcessed]
	sample.RemainingBytes = stats[libvirt.DomainJobDiskRemaining]
	stall := c.disks.Observe(sample)
	if stall != nil {
		stall.Disks = true
	}
	return stall
}
