package disk

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/compression"
)

const (
	headBytes   = 64 << 10 // identify a file
	tableAhead  = 64 << 10 // bytes that are read for a smaller table
	restartsMax = 256      // how often one pass may unpack a compressed file from its start
	offsetMax   = 1 << 56  // in a file; sums of offsets cannot overflow
)

// Content is the bytes of a file.
type Content interface {
	io.ReaderAt
	Size() int64
}

// Sparse is a Content that knows its holes.
type Sparse interface {
	// NextData returns the first range at or after an offset that may hold data. start is the file's size if there is none.
	NextData(offset int64) (start, end int64, err error)
}

// file reads a Content, unpacked if it is compressed. Reading such a file backward starts again at its beginning.
type file struct {
	name     string
	content  Content
	checksum *Checksum // follows the reads of data; may be nil

	compression string
	packedHead  []byte
	stream      *stream
	restarts    int
}

// stream is one pass over a compressed file. As a reader, it feeds the decompressor.
type stream struct {
	ctx          context.Context
	file         *file
	unpacked     io.Reader
	release      func()
	at, packedAt int64
	ended        bool
	failure      error // of the content, which a decompressor reports like damage
}

func (s *stream) Read(p []byte) (int, error) {
	p = p[:min(int64(len(p)), s.packedAt+headBytes)] // small reads suffice for a header
	n, err := s.file.readStored(s.ctx, p, s.packedAt, true)
	s.packedAt += int64(n)
	if err != nil {
		s.failure = err
	} else if n == 0 {
		return 0, io.EOF
	}
	return n, err
}

// detect finds the file's compression, and returns the head of the unpacked file.
func (f *file) detect(ctx context.Context) ([]byte, error) {
	head := make([]byte, headBytes)
	n, err := f.read(ctx, head, 0, false)
	if err != nil {
		return nil, err
	}
	f.compression = compression.Detect(head[:n])
	if has(head, compression.LZOMagic) {
		f.compression = "lzo"
	}
	if f.compression != "" {
		f.packedHead = slices.Clone(head[:min(n, sectorBytes)])
		n, err = f.read(ctx, head, 0, false)
	}
	return head[:n], err
}

// size is the size of the unpacked file, or an upper bound if it is compressed.
func (f *file) size() int64 {
	if f.compression != "" {
		return offsetMax
	}
	return f.content.Size()
}

// progress converts the offset that was read last to one in the stored file.
func (f *file) progress(at int64) int64 {
	if f.stream != nil {
		return f.stream.packedAt
	}
	return at
}

// read fills p, except at the end of the file. inOrder says that later reads will mostly follow this one.
func (f *file) read(ctx context.Context, p []byte, at int64, inOrder bool) (int, error) {
	if f.compression == "" {
		return f.readStored(ctx, p, at, inOrder)
	}
	if f.stream == nil || at < f.stream.at {
		if err := f.restart(ctx); err != nil {
			return 0, err
		}
	}
	if gap := at - f.stream.at; gap > 0 {
		skipped := make([]byte, min(gap, headBytes))
		for f.stream.at < at && !f.stream.ended {
			if _, err := f.stream.fill(skipped[:min(at-f.stream.at, headBytes)]); err != nil {
				return 0, err
			}
		}
	}
	return f.stream.fill(p)
}

func (f *file) readStored(ctx context.Context, p []byte, at int64, inOrder bool) (int, error) {
	if err := ctx.Err(); err != nil || at >= f.content.Size() || len(p) == 0 {
		return 0, err
	}
	p = p[:min(int64(len(p)), f.content.Size()-at)]
	n, err := f.content.ReadAt(p, at)
	switch {
	case n < len(p) && (err == nil || err == io.EOF): //nolint:errorlint // a wrapped EOF is that of a connection
		return 0, f.incomplete()
	case n < len(p):
		return 0, fmt.Errorf("read %s: %w", f.name, err)
	case inOrder && f.checksum != nil:
		return n, f.checksum.follow(ctx, p, at)
	}
	return n, nil
}

func (f *file) restart(ctx context.Context) error {
	if f.compression == oneWay {
		return f.damaged("its parts are out of order")
	}
	restarts := f.restarts + 1
	if restarts > restartsMax {
		return f.refuse("is too fragmented to be read while compressed with %s", f.compression).Do("unpack it first")
	}
	f.close()
	f.restarts = restarts
	s := &stream{ctx: ctx, file: f}
	in := bufio.NewReaderSize(s, int(min(f.content.Size(), ExtentBytesMax)))
	var err error
	s.unpacked, s.release, err = compression.NewReader(f.compression, in, f.packedHead)
	if err != nil {
		return s.explain(err)
	}
	f.stream = s
	return nil
}

func (s *stream) fill(p []byte) (filled int, err error) {
	if s.at > api.ImageSizeMax {
		return 0, s.file.tooLarge()
	}
	for filled < len(p) && !s.ended && s.ctx.Err() == nil {
		n, err := s.unpacked.Read(p[filled:])
		filled += n
		s.at += int64(n)
		s.ended = errors.Is(err, io.EOF)
		if s.failure != nil || err != nil && !s.ended {
			return 0, s.explain(err)
		}
	}
	return filled, s.ctx.Err()
}

func (s *stream) explain(err error) error {
	switch {
	case s.failure != nil:
		return s.failure
	case s.file.compression == oneWay:
		return err
	case compression.NeedsMoreMemory(err):
		return s.file.refuse("needs more than %s of memory to unpack", api.FormatSize(compression.WindowMax)).Do("unpack it first")
	}
	return s.file.damaged("%s: %v", s.file.compression, err)
}

// drain reads a compressed file to its end, where its own checksum is.
func (f *file) drain(ctx context.Context) error {
	_, err := f.read(ctx, nil, f.size(), true)
	return err
}

// close ends a pass, and frees its decompressor.
func (f *file) close() {
	if f.stream != nil {
		f.stream.release()
	}
	f.stream = nil
	f.restarts = 0
}

// nextData returns the first range from an offset to a limit that may hold data. It is empty if there is none.
func (f *file) nextData(at, limit int64) (start, end int64, err error) {
	sparse, ok := f.content.(Sparse)
	if !ok || f.compression != "" {
		return at, limit, nil
	}
	start, end, err = sparse.NextData(at)
	if err != nil {
		return 0, 0, fmt.Errorf("find the holes of %s: %w", f.name, err)
	}
	start = min(max(start, at), limit)
	if end <= start {
		return start, limit, nil
	}
	return start, min(end, limit), nil
}

// bytes reads a header or table.
func (f *file) bytes(ctx context.Context, at, n int64) ([]byte, error) {
	return (&window{file: f}).need(ctx, at, n)
}

func (f *file) refuse(format string, args ...any) *api.Error {
	return api.Errorf(api.CodeInvalid, "%s %s", api.CleanText(f.name, 255), fmt.Sprintf(format, args...))
}

func (f *file) damaged(format string, args ...any) error {
	return f.refuse("is damaged or incomplete: "+format, args...).Do("copy or export it again")
}

func (f *file) incomplete() error {
	if f.compression == oneWay { // its data so far is good, and the next attempt may get the rest
		return api.Errorf(api.CodeUnavailable, "the stream of %s ended too early", api.CleanText(f.name, 255))
	}
	return f.damaged("the file ends too early")
}

func (f *file) tooLarge() error {
	return f.refuse("unpacks to more than %s", api.FormatSize(api.ImageSizeMax))
}

func (f *file) unsupported(format string, args ...any) error {
	return f.refuse(format, args...).Do("convert it first: qemu-img convert -O qcow2 SOURCE DISK.qcow2")
}

func (f *file) hasParent() error {
	return f.refuse("has a parent disk: it is a snapshot or linked clone, and holds only the changes").
		Do("delete the VM's snapshots or export it, or merge the chain: qemu-img convert -O qcow2 SOURCE DISK.qcow2")
}

// guard, when deferred, turns a panic into an error. The decompressors are libraries, and get untrusted input in the daemon.
func guard(err *error) {
	if caught := recover(); caught != nil {
		*err = fmt.Errorf("decode disk: panic: %v", caught)
	}
}

// window serves small reads in ascending order from larger ones.
type window struct {
	file    *file
	ahead   int64 // bytes to read at least
	inOrder bool
	at      int64
	buffer  []byte
}

// get returns n bytes, or fewer at the end of the file. They are valid until the next call.
func (w *window) get(ctx context.Context, at, n int64) ([]byte, error) {
	var kept []byte
	if at >= w.at && at-w.at <= int64(len(w.buffer)) {
		kept = w.buffer[at-w.at:]
	}
	if int64(len(kept)) >= n {
		return kept[:n], nil
	}
	w.at = at
	w.buffer = resize(w.buffer, max(min(max(n, w.ahead), w.file.size()-at), 0))
	have := copy(w.buffer, kept)
	read, err := w.file.read(ctx, w.buffer[have:], at+int64(have), w.inOrder)
	w.buffer = w.buffer[:have+read]
	return w.buffer[:min(int64(have+read), n)], err
}

// need is get for bytes that must exist.
func (w *window) need(ctx context.Context, at, n int64) ([]byte, error) {
	p, err := w.get(ctx, at, n)
	if err == nil && int64(len(p)) < n {
		return nil, w.file.incomplete()
	}
	return p, err
}

// resize returns a buffer of n bytes with any content.
func resize(p []byte, n int64) []byte {
	if int64(cap(p)) < n {
		return make([]byte, n, max(n, min(4*n, ExtentBytesMax)))
	}
	return p[:n]
}

func has(p []byte, magic string) bool { return bytes.HasPrefix(p, []byte(magic)) }

// bounded converts an offset or size from a file.
func bounded(n uint64) int64 { return int64(min(n, offsetMax)) }

func sectors(n uint64) int64 { return int64(min(n, offsetMax/sectorBytes)) * sectorBytes }

func divideUp(n, unit int64) int64 { return (n + unit - 1) / unit }
