// Package importdisk writes the extents of an import to its volumes, with checkpoints.
package importdisk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/internal/lib/backoff"
	"github.com/debvisor/debvisor/plugins"
)

const (
	bufferBytes    = 1 << 20
	buffersMax     = 8 // and so writes in flight
	writeBackBytes = 32 << 20
)

// interval is the time between checkpoints. Each flushes the volumes, so they become rarer during a long import.
var interval = backoff.Policy{First: 2 * time.Second, Max: 30 * time.Second}

// Checkpoint is a file with the last durable position of an import.
type Checkpoint struct {
	File     string
	Identity string // of the source and the volumes; a file with another one is ignored
}

type record struct {
	Identity string `json:"identity"`
	Position []byte `json:"position"`
}

// Load returns the saved position; nil: there is none.
func (c Checkpoint) Load() []byte {
	var r record
	raw, err := os.ReadFile(c.File)
	if err != nil || json.Unmarshal(raw, &r) != nil || r.Identity != c.Identity {
		return nil
	}
	return r.Position
}

// Discard durably forgets the position.
func (c Checkpoint) Discard() error {
	if _, err := os.Stat(c.File); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return atomicfile.Write(c.File, nil, 0o600)
}

// save ignores errors: an older checkpoint stays valid, and a full data directory must not stop an import.
func (c Checkpoint) save(position []byte) {
	raw, _ := json.Marshal(record{c.Identity, position}) // a plain struct
	_ = os.MkdirAll(filepath.Dir(c.File), 0o700)
	_ = atomicfile.Write(c.File, raw, 0o600)
}

// Writer joins adjacent extents and writes them in the background. One goroutine uses it.
type Writer struct {
	checkpoint Checkpoint
	open       func(volumeID string) (plugins.DiskWriter, error)
	disks      map[string]plugins.DiskWriter
	free       chan []byte
	next       extent
	writes     sync.WaitGroup

	unflushedBytes int64
	writingBack    atomic.Bool

	position []byte
	round    int
	savedAt  time.Time

	mu  sync.Mutex // guards err
	err error      // the first failure; nothing is known to be durable after it
}

type extent struct {
	disk   plugins.DiskWriter
	offset int64
	data   []byte
}

// NewWriter returns a Writer that opens each volume at its first write. The caller closes it.
func NewWriter(checkpoint Checkpoint, open func(volumeID string) (plugins.DiskWriter, error)) *Writer {
	w := &Writer{checkpoint: checkpoint, open: open, disks: map[string]plugins.DiskWriter{}, free: make(chan []byte, buffersMax),
		savedAt: time.Now()}
	for range buffersMax {
		w.free <- make([]byte, 0, bufferBytes)
	}
	return w
}

// Write copies p. It may return the error of an earlier write.
func (w *Writer) Write(volumeID string, offset int64, p []byte) error {
	if w.disks[volumeID] == nil {
		disk, err := w.open(volumeID)
		if err != nil {
			return w.note(err)
		}
		w.disks[volumeID] = disk
	}
	disk := w.disks[volumeID]
	for len(p) > 0 {
		if w.next.disk != disk || w.next.offset+int64(len(w.next.data)) != offset || len(w.next.data) == bufferBytes {
			w.send()
			w.next = extent{disk, offset, <-w.free}
		}
		n := min(len(p), bufferBytes-len(w.next.data))
		w.next.data = append(w.next.data, p[:n]...)
		p = p[n:]
		offset += int64(n)
	}
	return w.note(nil)
}

func (w *Writer) send() {
	e := w.next
	if e.disk == nil {
		return
	}
	w.next = extent{}
	w.unflushedBytes += int64(len(e.data))
	w.writes.Go(func() {
		_, err := e.disk.WriteAt(e.data, e.offset)
		_ = w.note(err)
		w.free <- e.data[:0]
	})
}

// note records a failure, and returns the first one. Its code never blames the source.
func (w *Writer) note(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		err = api.Errorf(api.CodeUnavailable, "cannot write the volume: %v", err)
	}
	w.err = cmp.Or(w.err, err)
	return w.err
}

// Reached notes the position after the writes so far, and saves it if a checkpoint is due.
func (w *Writer) Reached(ctx context.Context, position []byte) (saved bool, err error) {
	w.position = position
	if time.Since(w.savedAt) < interval.Delay(w.round+1) {
		w.writeBack(ctx)
		return false, nil
	}
	return true, w.save(func(id string, disk plugins.DiskWriter) error {
		if f, ok := disk.(flusher); ok {
			return f.Flush(ctx)
		}
		return w.closeDisk(id, disk)
	})
}

// flusher is a plugins.DiskWriter that can make its writes durable and stay open.
type flusher interface {
	Flush(ctx context.Context) error
}

// writeBack flushes in the background, so that the storage works during the transfer, and a checkpoint has little to wait for.
func (w *Writer) writeBack(ctx context.Context) {
	f, ok := w.next.disk.(flusher)
	if !ok || w.unflushedBytes < writeBackBytes || w.writingBack.Swap(true) {
		return
	}
	w.unflushedBytes = 0
	w.writes.Go(func() {
		defer w.writingBack.Store(false)
		_ = w.note(f.Flush(ctx))
	})
}

// Close makes all writes durable, and saves the last position. It may be called again.
func (w *Writer) Close() error { return w.save(w.closeDisk) }

func (w *Writer) closeDisk(id string, disk plugins.DiskWriter) error {
	delete(w.disks, id)
	return disk.Close()
}

func (w *Writer) save(flush func(id string, disk plugins.DiskWriter) error) error {
	w.send()
	w.writes.Wait()
	for id, disk := range w.disks {
		_ = w.note(flush(id, disk))
	}
	if err := w.note(nil); err != nil || w.position == nil {
		return err
	}
	w.checkpoint.save(w.position)
	w.position = nil
	w.round++
	w.savedAt = time.Now()
	return nil
}
