package libvirt

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"
	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// xenStatsTimeout is how long a sample waits for one guest's QEMU.
const xenStatsTimeout = 2 * time.Second

// xenCPUMeter adds up the CPU time of all domains, including those that have ended. /proc/stat covers only dom0.
type xenCPUMeter struct {
	mu          sync.Mutex
	at          time.Time
	last        map[int32]time.Duration // by Xen's domain ID
	busy, total time.Duration
}

func (m *xenCPUMeter) add(now time.Time, cpus int, times map[int32]time.Duration) (busy, total time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var used time.Duration
	for id, t := range times {
		used += max(0, t-m.last[id])
	}
	available := used
	if !m.at.IsZero() {
		available = max(0, now.Sub(m.at)) * time.Duration(cpus)
	}
	m.busy += min(used, available)
	m.total += available
	m.at = now
	m.last = times
	return m.busy, m.total
}

// sampleXen asks for each domain, because libxl has no bulk statistics. The node's CPU and memory are those of the whole
// machine; its load is that of dom0.
func (h *Hypervisor) sampleXen(ctx context.Context, c *conn) (plugins.Sample, error) {
	var handles []libvirt.Domain
	var memoryKiB, freeBytes uint64
	var cpus int32
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		if _, memoryKiB, cpus, _, _, _, _, _, err = l.NodeGetInfo(); err != nil {
			return err
		}
		if freeBytes, err = l.NodeGetFreeMemory(); err != nil {
			return err
		}
		handles, _, err = l.ConnectListAllDomains(1, libvirt.ConnectListDomainsActive)
		return err
	})
	if err != nil {
		return plugins.Sample{}, err
	}
	all := make([]plugins.DomainCounters, len(handles))
	var group errgroup.Group
	group.SetLimit(readersMax)
	for i, handle := range handles {
		group.Go(func() error {
			all[i] = h.xenCounters(ctx, c, handle)
			return ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return plugins.Sample{}, err
	}
	times := map[int32]time.Duration{}
	for i, d := range all {
		times[handles[i].ID] = d.CPUTime
	}
	out := plugins.Sample{Domains: slices.DeleteFunc(all, func(d plugins.DomainCounters) bool { return d.ID == "" })}
	slices.SortFunc(out.Domains, func(a, b plugins.DomainCounters) int { return cmp.Compare(a.ID, b.ID) })
	out.Node, err = readMachine(hostRoot)
	out.Node.CPUs = int(cpus)
	out.Node.CPUBusy, out.Node.CPUTotal = h.xen.cpu.add(time.Now(), int(cpus), times)
	out.Node.MemoryBytes = int64(memoryKiB) * api.KiB
	out.Node.MemoryAvailableBytes = int64(freeBytes)
	return out, err
}

// xenCounters sets the ID only for a domain of ours that could be read.
func (h *Hypervisor) xenCounters(ctx context.Context, c *conn, handle libvirt.Domain) plugins.DomainCounters {
	var memoryKiB, cpuTime uint64
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		_, _, memoryKiB, _, cpuTime, err = l.DomainGetInfo(handle)
		return err
	})
	if err != nil {
		return plugins.DomainCounters{}
	}
	d := plugins.DomainCounters{CPUTime: time.Duration(number(cpuTime)), MemoryRSSBytes: number(memoryKiB) * api.KiB}
	f := &found{handle: handle}
	if h.isDom0(handle) || h.readReported(ctx, c, f) != nil || f.mark == nil || !f.executing() {
		return d
	}
	d.ID = f.xml.UUID
	d.CPUs = f.xml.essentials().CPUs
	d.MemoryBytes = f.xml.essentials().MemoryKiB * api.KiB
	d.NICs = xenNICCounters(f.xml)
	d.Disks = h.xenDiskCounters(ctx, f)
	return d
}

// xenDiskCounters omits the disks that cannot be read. libvirt has no counters for files, and no times.
func (h *Hypervisor) xenDiskCounters(ctx context.Context, f *found) (out []plugins.DiskCounters) {
	files := sync.OnceValue(func() map[string]plugins.DiskCounters { return h.xenFileCounters(ctx, f) })
	for _, x := range f.xml.Devices.Disks {
		if !isDisk(&x) {
			continue
		}
		var k plugins.DiskCounters
		var known bool
		if x.Type == "block" {
			k, known = deviceCounters(x.path())
		} else {
			k, known = files()[x.path()]
		}
		if known {
			k.Name = x.Target.Dev
			out = append(out, k)
		}
	}
	return out
}

func deviceCounters(path string) (plugins.DiskCounters, bool) {
	device, err := filepath.EvalSymlinks(path)
	if err != nil {
		return plugins.DiskCounters{}, false
	}
	stat, err := os.ReadFile(filepath.Join("/sys/class/block", filepath.Base(device), "stat"))
	var n plugins.NodeCounters
	parseDisk(&n, strings.Fields("major minor name "+string(stat)), func(string) bool { return true }) // as in /proc/diskstats
	return n.Disk, err == nil
}

// xenFileCounters returns QEMU's counters by path. An HVM guest's file may serve both an IDE disk and a PV disk.
func (h *Hypervisor) xenFileCounters(ctx context.Context, f *found) map[string]plugins.DiskCounters {
	ctx, cancel := context.WithTimeout(ctx, xenStatsTimeout)
	defer cancel()
	var nodes []struct {
		Node string `json:"node-name"`
		File string `json:"file"`
	}
	var drives []struct {
		Node  string `json:"node-name"`
		Stats struct {
			ReadBytes  int64         `json:"rd_bytes"`
			WriteBytes int64         `json:"wr_bytes"`
			Reads      int64         `json:"rd_operations"`
			Writes     int64         `json:"wr_operations"`
			ReadTime   time.Duration `json:"rd_total_time_ns"`
			WriteTime  time.Duration `json:"wr_total_time_ns"`
		} `json:"stats"`
	}
	err := h.withXenQEMU(ctx, f, func(s *qmpSession) error {
		if err := s.ask("query-named-block-nodes", map[string]bool{"flat": true}, &nodes); err != nil {
			return err
		}
		return s.ask("query-blockstats", nil, &drives)
	})
	if err != nil {
		return nil
	}
	paths := map[string]string{}
	for _, n := range nodes {
		paths[n.Node] = n.File
	}
	out := map[string]plugins.DiskCounters{}
	for _, d := range drives {
		k := out[paths[d.Node]]
		k.ReadBytes += d.Stats.ReadBytes
		k.WriteBytes += d.Stats.WriteBytes
		k.Reads += d.Stats.Reads
		k.Writes += d.Stats.Writes
		k.ReadTime += d.Stats.ReadTime
		k.WriteTime += d.Stats.WriteTime
		out[paths[d.Node]] = k
	}
	return out
}
