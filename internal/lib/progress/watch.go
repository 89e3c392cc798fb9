package progress

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// StallLimit is how long a copy may make no progress. It exceeds the retries of a backup store, whose errors say more.
const StallLimit = 20 * time.Minute

// UntilStalled, as the limit of plugins.RunProgram and its variants, lets a program run for as long as it reads or writes.
const UntilStalled time.Duration = -1

const (
	checkInterval     = time.Second
	reportIntervalMax = 30 * time.Second
	reportShare       = 10 // the pause between two reports grows by a second for this many seconds of work
	idleShownAfter    = time.Minute
	rateShownFor      = 10 * time.Second // after the next progress was due
)

// ErrStalled is wrapped by the error of work that made no progress. That error has the code "unavailable".
var ErrStalled = errors.New("no progress")

type stallError struct{ error }

// Unwrap implements errors.Unwrap.
func (e stallError) Unwrap() []error { return []error{e.error, ErrStalled} }

// Report describes the newest open phase that has a name.
type Report struct {
	Phase           string // empty: there is none
	TotalBytes      int64  // 0: unknown
	LeftBytes       int64
	DoneBytes       int64
	BytesPerSecond  int64 // of useful work
	ThrottlePercent int
	Idle            time.Duration // since any phase advanced, in whole minutes
	Advanced        bool          // any phase has advanced since the last report
}

// String is the report as a task's step, e.g. "copying disk root: 3 GiB left of 8 GiB, 110 MiB/s".
func (r Report) String() string {
	text := r.Phase
	if r.TotalBytes > 0 {
		text += fmt.Sprintf(": %s left of %s", api.FormatSize(r.LeftBytes), api.FormatSize(r.TotalBytes))
	} else if r.DoneBytes > 0 {
		text += ": " + api.FormatSize(r.DoneBytes) + " done"
	}
	if r.BytesPerSecond > 0 {
		text += ", " + api.FormatSize(r.BytesPerSecond) + "/s"
	}
	if r.ThrottlePercent > 0 {
		text += fmt.Sprintf(", guest throttled by %d%%", r.ThrottlePercent)
	}
	if r.Idle > 0 {
		text += ", no progress for " + api.TimeSpan(r.Idle)
	}
	return text
}

type watchKey struct{}

type watch struct {
	outer *watch

	mu       sync.Mutex
	open     []*Phase        // oldest first
	seen     map[string]bool // names of phases
	active   bool            // since the last check
	advanced bool            // since the last report
}

// Watch returns a context that is canceled when phases are open and none of them has advanced for limit, usually StallLimit.
// Time outside of phases is not limited. Watches may nest, and all of them see the phases of the innermost one.
//
// report, unless nil, is called from another goroutine when there is news: each second at first, and later twice a minute.
// The caller must pass the work's result to stop, which ends the context, waits for that goroutine, and returns the result.
// If the work has failed after a stall, it returns the stall instead.
func Watch(ctx context.Context, limit time.Duration, report func(Report)) (_ context.Context, stop func(error) error) {
	w := &watch{outer: watchOf(ctx), seen: map[string]bool{}}
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, watchKey{}, w))
	stopped, end := context.WithCancel(context.Background()) // work that must not be interrupted outlasts ctx, and is still reported
	var running sync.WaitGroup
	running.Go(func() { w.run(stopped, limit, cancel, report) })
	return ctx, func(err error) error {
		cancel(nil)
		end()
		running.Wait()
		if cause := context.Cause(ctx); err != nil && errors.Is(cause, ErrStalled) {
			return cause
		}
		return err
	}
}

func watchOf(ctx context.Context) *watch {
	w, _ := ctx.Value(watchKey{}).(*watch)
	return w
}

// each calls do for this watch, which may be nil, and for those around it, each under its lock.
func (w *watch) each(do func(*watch)) {
	for ; w != nil; w = w.outer {
		w.mu.Lock()
		do(w)
		w.mu.Unlock()
	}
}

func (w *watch) advance() {
	w.active = true
	w.advanced = true
}

// take reads and clears one of the watch's flags, and reports whether a phase is open.
func (w *watch) take(flag *bool) (set, open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	set = *flag
	*flag = false
	return set, len(w.open) > 0
}

// shown returns the newest open phase that has a name, or nil.
func (w *watch) shown() (shown *Phase) {
	w.each(func(w *watch) {
		for _, p := range slices.Backward(w.open) {
			if shown == nil && p.name != "" {
				shown = p
			}
		}
	})
	return shown
}

func (w *watch) run(ctx context.Context, limit time.Duration, cancel context.CancelCauseFunc, report func(Report)) {
	activeAt := time.Now()
	reports := reporter{watch: w, began: activeAt, reportedAt: activeAt}
	var flush writeback
	every(ctx, checkInterval, func() {
		if time.Since(activeAt) > limit/2 && flush.shrinks() {
			w.each((*watch).advance)
		}
		if active, open := w.take(&w.active); active || !open {
			activeAt = time.Now()
			if !flush.running {
				flush = writeback{}
			}
			flush.running = false
		}
		idle := time.Since(activeAt)
		if idle >= limit {
			cancel(w.stall(limit))
		}
		if r, due := reports.next(idle); due && report != nil {
			report(r)
		}
	})
}

// stall has no figures in its text, so that a stall which repeats is recognized as the same error.
func (w *watch) stall(limit time.Duration) error {
	name := "reading or writing data"
	if p := w.shown(); p != nil {
		name = p.name
	}
	return stallError{api.Errorf(api.CodeUnavailable, "made no progress for %s while %s", api.TimeSpan(limit), name).
		Do("check the storage and the network of the nodes involved[[: %s]]", cmdline.New("health"))}
}

// reporter limits the number of reports, and computes their rates.
type reporter struct {
	watch      *watch
	began      time.Time
	reportedAt time.Time
	phase      *Phase
	movedAt    time.Time // of the last report in which phase had done more
	last       Report
	idle       time.Duration // at the last check
	pause      time.Duration // before the last progress
}

// overdue reports whether the work has been idle for longer than its own pace explains.
func (r *reporter) overdue(idle time.Duration) bool {
	if idle <= r.idle {
		r.pause = r.idle
	}
	r.idle = idle
	return idle >= min(r.pause+rateShownFor, idleShownAfter)
}

func (r *reporter) next(idle time.Duration) (report Report, due bool) {
	overdue := r.overdue(idle)
	staleRate := overdue && r.last.BytesPerSecond > 0
	if !staleRate && time.Since(r.reportedAt) < min(time.Since(r.began)/reportShare, reportIntervalMax) {
		return report, false
	}
	p := r.watch.shown()
	if p != nil {
		report = p.report()
		report.BytesPerSecond = r.rate(p, report.DoneBytes)
	}
	if overdue {
		report.BytesPerSecond = 0
	}
	report.Idle = idle.Truncate(idleShownAfter)
	report.Advanced, _ = r.watch.take(&r.watch.advanced)
	due = report.Advanced || report != r.last
	r.phase = p
	r.last = report
	r.reportedAt = time.Now()
	return report, due
}

// rate measures between two changes of a phase's figures, which for a copy that counts in percent are minutes apart.
func (r *reporter) rate(p *Phase, doneBytes int64) int64 {
	switch {
	case p != r.phase:
		r.movedAt = p.began
	case doneBytes > r.last.DoneBytes:
		doneBytes -= r.last.DoneBytes
	default:
		return r.last.BytesPerSecond
	}
	elapsed := max(time.Since(r.movedAt), checkInterval)
	r.movedAt = time.Now()
	return int64(float64(doneBytes) / elapsed.Seconds())
}

// every calls do after each interval until ctx ends.
func every(ctx context.Context, interval time.Duration, do func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			do()
		}
	}
}
