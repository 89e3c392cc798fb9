// Package writeback keeps bulk copies from delaying the Raft log.
//
// Linux accepts gigabytes into its page cache, and then queues them for the disk all at once. A write of the log waits behind that
// queue, and so do the leases. Therefore every copy keeps only as much unflushed data as its disk writes in about flushTarget:
//
//   - A copy in this process writes through a Writer, or reports its writes to a Pacer.
//   - qemu-img uses CacheMode.
//   - A job of QEMU that writes into the page cache runs under Throttle.
//
// None of them replaces the final flush of a copy.
package writeback

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	flushTarget    = 200 * time.Millisecond
	windowBytesMin = 4 << 20
	windowBytesMax = 32 << 20
	pieceBytes     = 1 << 20 // after which a Writer asks the disk to start

	directAlignment = 4096

	urgentAfter = 50 * time.Millisecond // a faster write of the log is not waiting for a copy
	yieldPoll   = 10 * time.Millisecond
	yieldMax    = time.Second // for each window, so that copies advance beside a hung log

	throttleInterval = 250 * time.Millisecond
	speedMin         = 8 << 20 // bytes per second
)

// StartSpeed is the limit, in bytes per second, with which a job under Throttle starts.
const StartSpeed = 32 << 20

// delayed counts the urgent writes that are late. Device numbers do not show which volumes share a disk, so all copies yield to them.
var delayed atomic.Int32

// Urgent marks a write to which the copies of this process yield, until done is called.
func Urgent() (done func()) {
	timer := time.AfterFunc(urgentAfter, func() { delayed.Add(1) })
	return func() {
		if !timer.Stop() {
			delayed.Add(-1)
		}
	}
}

func yield() {
	for began := time.Now(); delayed.Load() > 0 && time.Since(began) < yieldMax; {
		<-time.After(yieldPoll)
	}
}

// Pacer bounds the unflushed data of one copy. Its zero value is ready, and safe for concurrent use.
type Pacer struct {
	mu             sync.Mutex // held during a flush, so that all writers wait for it
	windowBytes    int64
	unflushedBytes int64
	err            error
}

// Wrote counts a write, and calls flush if the window is full. After a failed flush it always returns that error, because Linux
// reports lost data only once.
func (p *Pacer) Wrote(bytes int, flush func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.windowBytes = min(max(p.windowBytes, windowBytesMin), windowBytesMax)
	p.unflushedBytes += int64(bytes)
	if p.err != nil || p.unflushedBytes < p.windowBytes {
		return p.err
	}
	began := time.Now()
	p.err = flush()
	p.unflushedBytes = 0
	p.windowBytes = adjust(p.windowBytes, time.Since(began))
	yield()
	return p.err
}

// adjust scales an amount so that the next flush takes flushTarget. It at most doubles it.
func adjust(amount int64, took time.Duration) int64 {
	return int64(float64(amount) * float64(flushTarget) / float64(max(took, flushTarget/2)))
}

// ErrFlush marks an error of a Writer after which earlier writes may be lost too.
var ErrFlush = errors.New("flush the copy")

// Writer writes a file or a device under a Pacer. WriteAt is safe for concurrent use.
type Writer struct {
	file   *os.File
	to     io.WriterAt
	flush  func() error
	exempt bool

	pacer       Pacer
	queuedBytes atomic.Int64 // that the disk was not asked to write yet
}

// NewWriter returns a Writer for a file, which the caller still syncs and closes.
func NewWriter(file *os.File) *Writer {
	return &Writer{file: file, to: file, flush: file.Sync, exempt: exempt(file)}
}

// Through is NewWriter for a file that another process writes on behalf of to. The file may be open for reading only.
func Through(to io.WriterAt, flush func() error, file *os.File) io.WriterAt {
	return &Writer{file: file, to: to, flush: flush, exempt: exempt(file)}
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (total int, _ error) {
	for piece := range slices.Chunk(p, pieceBytes) {
		n, err := w.file.Write(piece)
		total += n
		if err != nil {
			return total, err
		}
		if err := w.wrote(n); err != nil {
			return total - n, err // io.CopyN drops the error of a complete write
		}
	}
	return total, nil
}

// WriteUncached writes the whole content of a new file. If that is large, it bypasses the page cache, which saves a copy and leaves the
// cache to the guests. The caller still syncs the file.
func (w *Writer) WriteUncached(content []byte) error {
	if w.exempt || len(content) < windowBytesMin || setDirect(w.file, true) != nil {
		_, err := w.Write(content)
		return err
	}
	for len(content) >= directAlignment {
		n, err := w.file.Write(content[:min(windowBytesMin, len(content)/directAlignment*directAlignment)])
		content = content[n:]
		if errors.Is(err, syscall.EINVAL) { // the buffer is not aligned as this file system requires
			break
		} else if err != nil {
			return err
		}
		yield()
	}
	if err := setDirect(w.file, false); err != nil {
		return err
	}
	_, err := w.Write(content)
	return err
}

// ReadUncached reads a large range of a local file past the page cache, like WriteUncached. If it cannot, or the file is shorter, it
// returns nil, and the caller reads the range itself.
func ReadUncached(file *os.File, offset, length int64) []byte {
	if length < pieceBytes || exempt(file) || setDirect(file, true) != nil {
		return nil
	}
	defer func() { _ = setDirect(file, false) }() // otherwise the caller's read fails
	skipped := offset % directAlignment
	data := make([]byte, (skipped+length+directAlignment-1)/directAlignment*directAlignment)
	if n, _ := file.ReadAt(data, offset-skipped); int64(n) < skipped+length {
		return nil
	}
	return data[skipped : skipped+length]
}

// WriteAt implements io.WriterAt.
func (w *Writer) WriteAt(p []byte, offset int64) (int, error) {
	n, err := w.to.WriteAt(p, offset)
	if err != nil {
		return n, err
	}
	if err := w.wrote(n); err != nil {
		return 0, err
	}
	return n, nil
}

// wrote lets the disk work while the window fills, so that the flush of a fast disk has little left to do.
func (w *Writer) wrote(bytes int) error {
	if w.exempt {
		return nil
	}
	if w.queuedBytes.Add(int64(bytes)) >= pieceBytes {
		w.queuedBytes.Store(0)
		startWriting(w.file)
	}
	if err := w.pacer.Wrote(bytes, w.flush); err != nil {
		return fmt.Errorf("%w: %w", ErrFlush, err)
	}
	return nil
}

// Throttle flushes a file that another process fills, and limits that process to the speed of the disk, until ctx ends or a step
// fails. writtenBytes is a growing counter. The process still sees every write error, because it has its own descriptor.
func Throttle(ctx context.Context, path string, writtenBytes func() int64, limit func(bytesPerSecond int64) error) error {
	tick := time.NewTicker(throttleInterval)
	defer tick.Stop()
	speed := int64(StartSpeed)
	before := writtenBytes()
	for {
		if err := limit(speed); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		began := time.Now()
		if err := SyncPath(path); err != nil {
			return err
		}
		next := adjust(speed, time.Since(began))
		now := writtenBytes()
		used := float64(now-before) >= float64(speed)*throttleInterval.Seconds()/2
		if used || next < speed { // a quick flush of nothing says nothing about the disk
			speed = max(next, speedMin)
		}
		before = now
	}
}

// SyncPath flushes a file that another descriptor writes. It keeps none itself, which would prevent the removal of a device.
func SyncPath(path string) error {
	file, err := os.Open(path) // #nosec G304 -- the caller's own volume
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was not written
	return file.Sync()
}
