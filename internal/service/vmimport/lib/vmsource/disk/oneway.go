package disk

import (
	"context"
	"io"

	"github.com/debvisor/debvisor/api"
)

const (
	// oneWay stands for the compression of a OneWay, which like a compressed file has no size and is read in order.
	oneWay = "one-way"
	// oneWayPieceBytes is small, because such sources are slow, and several are copied at once.
	oneWayPieceBytes = 256 << 10
	// positionComplete marks the checkpoint after a OneWay. From any other, its copy starts over, and writes the same data again.
	positionComplete = 1
)

// OneWay is a stream-optimized VMDK of unknown length that can be read only once, e.g. an export of vSphere. As a Content, it has the
// size of its disk, and no random access.
type OneWay struct {
	Stream    io.Reader
	DiskBytes int64
}

// Size implements Content.
func (o OneWay) Size() int64 { return o.DiskBytes }

// ReadAt implements Content. It always fails.
func (OneWay) ReadAt([]byte, int64) (int, error) {
	return 0, api.Errorf(api.CodeInvalid, "is a stream, which can only be the content of a disk")
}

func (o OneWay) copy(ctx context.Context, name string, from Checkpoint, to Sink) error {
	if from.Position == positionComplete {
		return nil
	}
	f := &file{name: name, content: o, compression: oneWay}
	f.stream = &stream{file: f, unpacked: o.Stream, release: func() {}}
	var reached int64
	err := transfer(ctx, f, Checkpoint{}, o.produce, Sink{
		Write: func(device int, offset int64, p []byte) error {
			reached = max(reached, offset+int64(len(p)))
			return to.Write(device, offset, p)
		},
		Progress: func(Checkpoint) error { return to.Progress(Checkpoint{DoneBytes: reached}) },
	})
	if err != nil {
		return err
	}
	return to.Progress(Checkpoint{DoneBytes: o.DiskBytes, Position: positionComplete})
}

func (o OneWay) produce(ctx context.Context, q *queue) error {
	q.file.stream.ctx = ctx
	m := &Image{file: q.file}
	if err := m.openVMDK(ctx); err != nil {
		return err
	}
	switch {
	case m.produce == nil:
		return q.file.refuse("is not a stream-optimized VMDK with a footer")
	case m.SizeBytes != o.DiskBytes:
		return q.file.refuse("holds a disk of %d bytes, but the source states %d", m.SizeBytes, o.DiskBytes)
	}
	return m.produce(ctx, q)
}

// pieceBytes is how much of a format that is a stream is read and unpacked at a time.
func (f *file) pieceBytes() int64 {
	if f.compression == oneWay {
		return oneWayPieceBytes
	}
	return ExtentBytesMax
}
