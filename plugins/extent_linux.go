package plugins

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/debvisor/debvisor/api"
)

// A file or a device travels as extents: each has its offset in 8 bytes and its length in 4, big
// endian, and then its bytes. One of length 0 ends them: the end of a stream does not.
const (
	extentHead   = 12
	extentMax    = 64 << 10 // bytes; a cluster of qcow2 and a chunk of a thin pool, so that both stay sparse
	manifestMax  = 1 << 20  // bytes of what describes a transfer
	seekData     = 3        // SEEK_DATA of lseek(2)
	manifestHead = 4
)

// WriteManifest writes what describes a transfer, as JSON after its length.
func WriteManifest(w io.Writer, manifest any) error {
	raw, err := json.Marshal(manifest)
	if err != nil {
		return fmt.Errorf("encode manifest: %w", err)
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(raw))), raw...))
	return err
}

// ReadManifest reads what WriteManifest wrote, and nothing beyond it. Anything else is
// CodeInvalid.
func ReadManifest(r io.Reader, manifest any) error {
	var head [manifestHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(head[:])
	if length > manifestMax {
		return api.Invalid("manifest", "has %d bytes", length).Allow("at most %d", manifestMax)
	}
	raw := make([]byte, length)
	if _, err := io.ReadFull(r, raw); err != nil {
		return err
	}
	if json.Unmarshal(raw, manifest) != nil {
		return api.Invalid("manifest", "cannot be parsed").Do("upgrade both nodes to the same version")
	}
	return nil
}

// WriteExtents writes where the first sizeBytes of f differ from before, which is what the
// other end has; nil: it has zeros. Both read as zeros beyond their ends. advanced is told how
// many more bytes are done.
func WriteExtents(ctx context.Context, w io.Writer, f, before *os.File, sizeBytes int64, advanced func(bytes int64)) error {
	return WriteRanges(ctx, w, f, before, sizeBytes, []Range{{Length: sizeBytes}}, advanced)
}

// WriteRanges is WriteExtents for files that are equal outside these ranges of their first sizeBytes. It reads only the ranges.
func WriteRanges(ctx context.Context, w io.Writer, f, before *os.File, sizeBytes int64, ranges []Range, advanced func(bytes int64)) error {
	frame, old := make([]byte, extentHead+extentMax), make([]byte, extentMax)
	var at int64
	for len(ranges) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		end := min(ranges[0].Offset+ranges[0].Length, sizeBytes)
		if at >= end {
			ranges = ranges[1:]
			continue
		}
		skip := min(ranges[0].Offset, end) - at
		if before == nil {
			skip = max(skip, holeAt(f, at, end))
		}
		if skip > 0 {
			at += skip
			advanced(skip)
			continue
		}
		n := min(extentMax, end-at)
		now := frame[extentHead : extentHead+n]
		if err := errors.Join(readOrZeros(f, now, at), readOrZeros(before, old[:n], at)); err != nil {
			return err
		}
		if !bytes.Equal(now, old[:n]) {
			binary.BigEndian.PutUint64(frame, uint64(at))
			binary.BigEndian.PutUint32(frame[8:], uint32(n))
			if _, err := w.Write(frame[:extentHead+n]); err != nil {
				return err
			}
		}
		at += n
		advanced(n)
	}
	advanced(sizeBytes - at)
	_, err := w.Write(make([]byte, extentHead))
	return err
}

// holeAt is how many bytes from an offset on need no look, since the file system has none of them.
func holeAt(f *os.File, at, sizeBytes int64) int64 {
	next, err := f.Seek(at, seekData)
	switch {
	case errors.Is(err, syscall.ENXIO):
		return sizeBytes - at
	case err != nil: // a device knows no holes
		return 0
	}
	return (min(next, sizeBytes) - at) / extentMax * extentMax
}

func readOrZeros(f *os.File, p []byte, at int64) error {
	if f == nil {
		return nil // nothing else is ever read into p
	}
	n, err := f.ReadAt(p, at)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}

// ReadExtents writes what WriteExtents sent into f, and reads nothing beyond it. Extents that go
// back, or beyond sizeBytes, are CodeInvalid.
func ReadExtents(ctx context.Context, r io.Reader, f io.WriterAt, sizeBytes int64) error {
	frame := make([]byte, extentMax)
	for done := int64(0); ctx.Err() == nil; {
		if _, err := io.ReadFull(r, frame[:extentHead]); err != nil {
			return err
		}
		at, n := int64(binary.BigEndian.Uint64(frame)), int64(binary.BigEndian.Uint32(frame[8:]))
		if n == 0 {
			return nil
		}
		if n > extentMax || at < done || at > sizeBytes-n {
			return api.Invalid("extent", "has %d bytes at %d", n, at).Allow("at most %d, between %d and %d", extentMax, done, sizeBytes)
		}
		if _, err := io.ReadFull(r, frame[:n]); err != nil {
			return err
		}
		if _, err := f.WriteAt(frame[:n], at); err != nil {
			return err
		}
		done = at + n
	}
	return ctx.Err()
}

// Counter is what WriteExtents tells of a transfer of so many bytes.
func (t Transfer) Counter(totalBytes int64) func(bytes int64) {
	p := Progress{TotalBytes: totalBytes, LeftBytes: totalBytes}
	return func(bytes int64) {
		p.LeftBytes -= bytes
		t.Tell(p)
	}
}

// rationMax is how many bytes are written between two looks at a pool.
const rationMax = 256 * api.MiB

// Rationed asks for room before it writes more to something of that size: what a sender says that
// it needs is not to be relied on, and a pool that is full stops every guest in it.
func Rationed(to io.WriterAt, sizeBytes int64, room func(bytes int64) error) io.WriterAt {
	return &rationed{to: to, rationBytes: min(rationMax, sizeBytes), room: room}
}

type rationed struct {
	to          io.WriterAt
	room        func(bytes int64) error
	rationBytes int64
	leftBytes   int64
}

// WriteAt implements io.WriterAt.
func (r *rationed) WriteAt(p []byte, at int64) (int, error) {
	if r.leftBytes < int64(len(p)) {
		if err := r.room(r.rationBytes); err != nil {
			return 0, err
		}
		r.leftBytes = r.rationBytes
	}
	r.leftBytes -= int64(len(p))
	return r.to.WriteAt(p, at)
}
