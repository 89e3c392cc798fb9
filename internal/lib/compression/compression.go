// Package compression recognizes compressed files and unpacks them as a stream, in limited memory.
package compression

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"
)

// WindowMax is the bytes of history that a file may ask for: enough for xz -9 and zstd --long.
const WindowMax = 128 << 20

const (
	windowFast = 32 << 20 // up to which zstd may keep twice the window, which saves it copying
	readBytes  = 256 << 10
	gzipMagic  = "\x1f\x8b\x08"
)

func has(head []byte, offset int, magic string) bool {
	return offset <= len(head) && bytes.HasPrefix(head[offset:], []byte(magic))
}

// Detect names the compression of the file that begins with head: gzip, zstd, xz, bzip2, or "".
func Detect(head []byte) string {
	switch {
	case has(head, 0, gzipMagic):
		return "gzip"
	case has(head, 0, "\x28\xb5\x2f\xfd"), has(head, 1, "\x2a\x4d\x18") && head[0]&0xf0 == 0x50: // a frame, or a skippable one
		return "zstd"
	case has(head, 0, "\xfd7zXZ\x00"):
		return "xz"
	case has(head, 0, "BZh") && (has(head, 4, "1AY&SY") || has(head, 4, "\x17\x72\x45\x38\x50\x90")): // a block, or the end
		return "bzip2"
	}
	return ""
}

// NewReader unpacks a source that begins with head. The compression is one that Detect names, or lzo.
func NewReader(compression string, source io.Reader, head []byte) (r io.Reader, release func(), err error) {
	in := bufio.NewReaderSize(source, readBytes)
	switch compression {
	case "zstd":
		var frame zstd.Header
		large := frame.Decode(head) == nil && (frame.WindowSize > windowFast || frame.SingleSegment && frame.FrameContentSize > windowFast)
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(WindowMax), zstd.WithDecoderLowmem(large))
		if err != nil {
			return nil, nil, err
		}
		return z, z.Close, nil
	case "gzip":
		m := &gzipMembers{in: in}
		r, err = m, m.z.Reset(in)
	case "xz":
		r, err = xz.NewReader(in, WindowMax)
	case "lzo":
		r, err = newLZOP(in)
	default:
		r = bzip2.NewReader(in)
	}
	return r, func() {}, err
}

// NeedsMoreMemory reports whether a reader failed because of WindowMax.
func NeedsMoreMemory(err error) bool {
	return errors.Is(err, xz.ErrMemlimit) || errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded)
}

// gzipMembers reads all members of a gzip file. Like gzip(1), it ignores padding or a signature after the last one.
type gzipMembers struct {
	in *bufio.Reader
	z  gzip.Reader
}

func (m *gzipMembers) Read(p []byte) (int, error) {
	m.z.Multistream(false)
	n, err := m.z.Read(p)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	next, err := m.in.Peek(len(gzipMagic))
	switch {
	case err != nil:
		return n, err
	case string(next) != gzipMagic:
		return n, io.EOF
	}
	if err = m.z.Reset(m.in); errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
