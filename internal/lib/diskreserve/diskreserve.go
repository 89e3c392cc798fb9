// Package diskreserve holds disk space in a file, and releases it when the file system is full.
//
// Space is released in small steps, just before it is needed: whatever filled the disk may still be writing, and would take
// all that is free.
package diskreserve

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
)

const (
	steps        = 256
	stepBytesMin = 256 << 10
	diskShare    = 8 // the reserve takes at most an eighth of its file system
	checkShare   = 4 // Check releases at most a quarter; the rest is for MakeRoom and Release
	refillSteps  = 4 // must remain free after a refill, so that the verdict does not flap
)

// Usage describes a file system and the reserve on it.
type Usage struct {
	TotalBytes    int64
	FreeBytes     int64
	ReservedBytes int64
	NoInodes      bool
}

// Disk is where a reserve is kept.
type Disk interface {
	Usage() (Usage, error)
	// Resize sets the reserved space. It returns errors.ErrUnsupported if the file system cannot reserve any.
	Resize(bytes int64) error
}

// Reserve is safe for concurrent use. A nil Reserve holds nothing and is never full.
type Reserve struct {
	disk      Disk
	sizeBytes int64
	stepBytes int64

	mu   sync.Mutex // held while the size changes
	full atomic.Bool
}

// New returns a reserve, which the first Check allocates.
func New(disk Disk, sizeBytes int64) *Reserve {
	return &Reserve{disk: disk, sizeBytes: sizeBytes, stepBytes: max(sizeBytes/steps, stepBytesMin)}
}

// Full reports whether the last Check found no room beside the whole reserve. It does not touch the disk.
func (r *Reserve) Full() bool { return r != nil && r.full.Load() }

// Check refills the reserve if there is room, and otherwise keeps a little space free. Call it periodically.
func (r *Reserve) Check() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	u, err := r.disk.Usage()
	if err != nil || u.TotalBytes == 0 { // some FUSE file systems report no size
		return err
	}
	size := min(r.sizeBytes, u.TotalBytes/diskShare)
	missing := size - u.ReservedBytes
	if u.NoInodes || u.FreeBytes < r.stepBytes || missing > 0 && u.FreeBytes < missing+refillSteps*r.stepBytes {
		r.full.Store(true)
		return r.shrink(u, min(r.stepBytes-u.FreeBytes, size/checkShare-missing))
	}
	if missing != 0 {
		err = r.disk.Resize(size)
	}
	full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	r.full.Store(full)
	if full || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// MakeRoom releases what is missing for a write of the given size, plus one step. If it cannot, that write reports the error.
func (r *Reserve) MakeRoom(bytes int64) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if u, err := r.disk.Usage(); err == nil {
		_ = r.shrink(u, bytes+r.stepBytes-u.FreeBytes)
	}
}

// Release frees one step after a write failed for lack of space. It reports whether a retry is worthwhile.
func (r *Reserve) Release() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	u, err := r.disk.Usage()
	if err != nil || u.ReservedBytes == 0 {
		return false
	}
	return r.shrink(u, r.stepBytes) == nil
}

func (r *Reserve) shrink(u Usage, bytes int64) error {
	if bytes <= 0 || u.ReservedBytes == 0 {
		return nil
	}
	return r.disk.Resize(max(0, u.ReservedBytes-bytes))
}
