// Package progress ends long work when it stops advancing, and describes it while it runs.
//
// Whoever starts the work calls Watch. The code that copies calls Begin with the same context, and counts what it has done.
// Without a watch, phases have no effect.
package progress

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Phase is one part of the work. Phases may nest or run concurrently. Its methods are safe for concurrent use and do not block.
type Phase struct {
	name  string
	watch *watch // the innermost one; nil: nobody watches
	began time.Time

	mu         sync.Mutex
	totalBytes int64
	leftBytes  int64
	doneBytes  int64 // of useful work
	lowBytes   int64 // the least that Set was told
	highBytes  int64 // the most, or the first total
	throttle   int   // the highest so far, in percent
}

// Begin starts a phase, e.g. "copying disk root". totalBytes is 0 if it is unknown. A phase without a name is not shown, but
// counts like any other. The caller must call End.
func Begin(ctx context.Context, name string, totalBytes int64) *Phase {
	p := &Phase{name: name, watch: watchOf(ctx), began: time.Now(), totalBytes: totalBytes, leftBytes: totalBytes}
	p.watch.each(func(w *watch) {
		if len(w.open) == 0 || !w.seen[name] { // a loop that retries a phase gains no time
			w.active = true
		}
		w.seen[name] = true
		w.open = append(w.open, p)
	})
	return p
}

// Add counts bytes that were done for the first time.
func (p *Phase) Add(bytes int64) {
	p.update(func() bool {
		p.doneBytes += bytes
		p.leftBytes = max(0, p.leftBytes-bytes)
		return bytes > 0
	})
}

// Set records how much is left. Only a new low is progress, so bytes that are sent again are not. Without a total it does nothing.
func (p *Phase) Set(leftBytes, totalBytes int64) {
	if totalBytes <= 0 {
		return
	}
	p.update(func() bool {
		p.totalBytes = totalBytes
		p.leftBytes = min(max(0, leftBytes), totalBytes)
		if p.highBytes == 0 {
			p.highBytes = totalBytes
			p.lowBytes = totalBytes
		}
		if p.leftBytes > p.highBytes { // more work was found, e.g. another disk
			p.highBytes = p.leftBytes
			p.lowBytes = p.leftBytes
		}
		gained := max(0, p.lowBytes-p.leftBytes)
		p.lowBytes -= gained
		p.doneBytes += gained
		return gained > 0
	})
}

// Throttle records by how much the guest is slowed down. A new high is progress.
func (p *Phase) Throttle(percent int) {
	p.update(func() bool {
		rises := percent > p.throttle
		p.throttle = max(p.throttle, percent)
		return rises
	})
}

// Write counts len(b) bytes, for io.TeeReader and io.MultiWriter.
func (p *Phase) Write(b []byte) (int, error) {
	p.Add(int64(len(b)))
	return len(b), nil
}

// End ends the phase. It may be called again.
func (p *Phase) End() {
	p.watch.each(func(w *watch) {
		w.open = slices.DeleteFunc(w.open, func(other *Phase) bool { return other == p })
	})
}

func (p *Phase) update(change func() (advanced bool)) {
	p.mu.Lock()
	advanced := change()
	p.mu.Unlock()
	if advanced {
		p.watch.each((*watch).advance)
	}
}

func (p *Phase) report() Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Report{Phase: p.name, TotalBytes: p.totalBytes, LeftBytes: p.leftBytes, DoneBytes: p.doneBytes, ThrottlePercent: p.throttle}
}
