package sim

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

// With Config.LockTime, a host keeps touching one file beside each disk that its guests may write to. Like a lock on a file server,
// that file outlives the host by LockTime.
const (
	lockInfix   = ".lock-"
	lockRenewal = 50 * time.Millisecond
)

func (h *Hypervisor) lockOf(disk string) string {
	host := sha256.Sum256([]byte(h.config.Dir))
	return fmt.Sprintf("%s%s%x", disk, lockInfix, host[:8])
}

func writtenFiles(spec plugins.DomainSpec) (paths []string) {
	for _, disk := range spec.Disks {
		if disk.Source.Image() && !disk.ReadOnly {
			paths = append(paths, disk.Source.Path)
		}
	}
	return paths
}

// DiskLocked reports whether a start would fail with plugins.ErrDiskLocked.
func (h *Hypervisor) DiskLocked(spec plugins.DomainSpec) bool { return h.checkLocks(spec) != nil }

// checkLocks refuses a guest whose disk another host holds, and removes the locks that have expired.
func (h *Hypervisor) checkLocks(spec plugins.DomainSpec) error {
	if h.config.LockTime == 0 {
		return nil
	}
	for _, disk := range writtenFiles(spec) {
		entries, _ := os.ReadDir(filepath.Dir(disk)) // a missing disk has no locks
		for _, entry := range entries {
			lock := filepath.Join(filepath.Dir(disk), entry.Name())
			if !strings.HasPrefix(lock, disk+lockInfix) || lock == h.lockOf(disk) {
				continue
			}
			if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) < h.config.LockTime {
				return fmt.Errorf("%w: %s", plugins.ErrDiskLocked, disk)
			}
			_ = os.Remove(lock)
		}
	}
	return nil
}

// keepLocks holds the locks of the guests that execute, and releases the others.
func (h *Hypervisor) keepLocks() {
	var held map[string]bool
	for {
		wanted := h.wantedLocks()
		for lock := range wanted {
			_ = os.WriteFile(lock, []byte("held"), 0o600) // the pool may be gone
			delete(held, lock)
		}
		for lock := range held {
			_ = os.Remove(lock)
		}
		held = wanted
		select {
		case <-h.ended:
			return
		case <-time.After(lockRenewal):
		}
	}
}

func (h *Hypervisor) wantedLocks() map[string]bool {
	h.mu.Lock()
	records := make([]*record, 0, len(h.domains))
	for _, d := range h.domains {
		records = append(records, d.record.Load())
	}
	h.mu.Unlock()
	locks := map[string]bool{}
	for _, r := range records {
		if r = h.asIs(r); r == nil || !r.executing() {
			continue
		}
		for _, disk := range writtenFiles(r.Spec) {
			locks[h.lockOf(disk)] = true
		}
	}
	return locks
}
