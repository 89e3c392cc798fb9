package daemon

import (
	"errors"
	"io"
	"net"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// The nodes compress, not QEMU: that also covers disks and offline migrations, and libvirt offers zstd only from 9.4.
// Only the direction from the source is compressed. With a concurrency of 1, the codecs start no goroutines.

const zstdWindowBytes = 1 << 20

type compressedWriter struct {
	net.Conn
	mu      sync.Mutex // guards encoder
	encoder *zstd.Encoder
}

func compressing(conn net.Conn) (net.Conn, error) {
	encoder, err := zstd.NewWriter(conn, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(zstdWindowBytes), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &compressedWriter{Conn: conn, encoder: encoder}, nil
}

// Write sends p at once, because the protocols on the stream wait for answers.
func (w *compressedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.encoder.Write(p)
	if err != nil {
		return n, err
	}
	return n, w.encoder.Flush()
}

type compressedReader struct {
	net.Conn
	mu      sync.Mutex // guards decoder
	decoder *zstd.Decoder
}

func decompressing(conn net.Conn) (net.Conn, error) {
	decoder, err := zstd.NewReader(conn, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowBytes))
	if err != nil {
		return nil, err
	}
	return &compressedReader{Conn: conn, decoder: decoder}, nil
}

// Read ends like a plain connection. The source never ends its frame, and the protocols on the stream detect truncation.
func (r *compressedReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, err := r.decoder.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return n, io.EOF
	}
	return n, err
}
