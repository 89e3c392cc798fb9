package disk

import (
	"bytes"
	"errors"
	"io"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
)

// codec is the compression of a run.
type codec uint8

const (
	uncompressed codec = iota
	qcow2Deflate
	qcow2Zstd
	vmdkGrain // a marker, then zlib
)

// unpacker keeps its decompressors from one run to the next.
type unpacker struct {
	in            bytes.Reader
	deflate, zlib io.Reader
	zstd          *zstd.Decoder
}

// unpack fills out. Other bytes may follow the compressed data.
func (u *unpacker) unpack(c codec, out, stored []byte) error {
	if c == vmdkGrain {
		stored = stored[min(grainMarkerBytes, len(stored)):]
	}
	u.in.Reset(stored)
	r, err := u.reader(c)
	if err != nil {
		return err
	}
	if _, err := io.ReadFull(r, out); err != nil || c != vmdkGrain {
		return err
	}
	// The checksum is at the end of the grain, which may extend beyond the disk.
	n, err := io.Copy(io.Discard, io.LimitReader(r, grainBytesMax))
	if n == grainBytesMax {
		return errors.New("the grain is too long")
	}
	return err
}

func (u *unpacker) reader(c codec) (_ io.Reader, err error) {
	switch c {
	case qcow2Deflate:
		if r, ok := u.deflate.(flate.Resetter); ok {
			return u.deflate, r.Reset(&u.in, nil)
		}
		u.deflate = flate.NewReader(&u.in)
		return u.deflate, nil
	case vmdkGrain:
		if r, ok := u.zlib.(zlib.Resetter); ok {
			return u.zlib, r.Reset(&u.in, nil)
		}
		u.zlib, err = zlib.NewReader(&u.in)
		return u.zlib, err
	default:
		if u.zstd != nil {
			return u.zstd, u.zstd.Reset(&u.in)
		}
		// With a concurrency of 1 it starts no goroutine, and so needs no Close.
		u.zstd, err = zstd.NewReader(&u.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(ExtentBytesMax))
		return u.zstd, err
	}
}
