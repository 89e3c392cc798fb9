package disk

import (
	"bytes"
	"context"
	"sync"
)

// ExtentBytesMax limits one write to a Sink, and one read of data.
const ExtentBytesMax = 4 << 20

const (
	piecesMax      = 4    // being read, unpacked or written at a time
	zeroBlockBytes = 4096 // the unit in which zeros are skipped
)

// Sink receives a copy. Its functions are called by the goroutine that copies.
type Sink struct {
	Write    func(device int, offset int64, p []byte) error
	Progress func(Checkpoint) error
}

// Checkpoint is how far the copy of one file has come.
type Checkpoint struct {
	DoneBytes   int64  `json:"done_bytes"`
	Position    int64  `json:"position"` // its meaning depends on the format
	LayoutBytes int64  `json:"layout_bytes,omitempty"`
	HashedBytes int64  `json:"hashed_bytes,omitempty"`
	Hash        []byte `json:"hash,omitempty"`
}

// piece is the runs of one read.
type piece struct {
	stored   []byte
	runs     []run // their places refer to stored
	length   int64 // of the runs
	after    Checkpoint
	unpacked []byte
	unpacker unpacker
	ready    chan error
}

// producer fills the pieces of a queue, and sends them.
type producer func(ctx context.Context, q *queue) error

// queue carries pieces from a producer to the sink, in order.
type queue struct {
	file        *file
	from        Checkpoint
	position    int64
	layoutBytes int64
	piece       *piece // being filled
	free, sent  chan *piece
	workers     sync.WaitGroup
}

func transfer(ctx context.Context, f *file, from Checkpoint, produce producer, to Sink) error {
	defer f.close()
	q := &queue{file: f, from: from, free: make(chan *piece, piecesMax), sent: make(chan *piece, piecesMax)}
	for range piecesMax {
		q.free <- &piece{ready: make(chan error, 1)}
	}
	q.piece = <-q.free
	defer q.workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failure error
	q.workers.Go(func() {
		defer close(q.sent)
		defer guard(&failure)
		failure = produce(ctx, q)
		if failure == nil {
			failure = f.drain(ctx)
		}
	})
	for p := range q.sent {
		if err := <-p.ready; err != nil {
			return err
		}
		if err := p.write(to); err != nil {
			return err
		}
		q.free <- p
	}
	return failure
}

// send passes the current piece on, and waits for an empty one. The copy can resume at q.position after that piece.
func (q *queue) send(ctx context.Context) error {
	p := q.piece
	p.after = Checkpoint{DoneBytes: q.file.progress(q.position), Position: max(q.position, q.from.Position), LayoutBytes: q.layoutBytes}
	if q.file.checksum != nil {
		if err := q.file.checksum.save(&p.after); err != nil {
			return err
		}
	}
	q.workers.Go(func() { p.ready <- p.unpack() })
	q.sent <- p
	select {
	case <-ctx.Done():
		return ctx.Err()
	case q.piece = <-q.free:
	}
	q.piece.stored = q.piece.stored[:0]
	q.piece.runs = q.piece.runs[:0]
	q.piece.length = 0
	return nil
}

// add appends a run of a stream with its bytes.
func (q *queue) add(ctx context.Context, r run, stored []byte) error {
	limit := q.file.pieceBytes()
	if int64(len(q.piece.stored)+len(stored)) > limit || q.piece.length+r.length > limit {
		if err := q.send(ctx); err != nil {
			return err
		}
	}
	p := q.piece
	if p.stored == nil {
		p.stored = make([]byte, 0, min(q.file.size(), limit))
	}
	r.file = q.file
	r.at = int64(len(p.stored))
	r.stored = int64(len(stored))
	p.stored = append(p.stored, stored...)
	p.length += r.length
	if len(p.runs) == 0 || !p.runs[len(p.runs)-1].extend(r) {
		p.runs = append(p.runs, r)
	}
	return nil
}

// unpack decodes the compressed runs, whose places then refer to p.unpacked.
func (p *piece) unpack() (err error) {
	defer guard(&err)
	var at int64
	for i, r := range p.runs {
		end := min(r.at+r.stored, int64(len(p.stored)))
		if r.at >= end || r.codec == uncompressed && end < r.at+r.stored {
			return r.file.incomplete()
		}
		if r.codec == uncompressed {
			continue
		}
		p.unpacked = resize(p.unpacked, p.length)
		if err := p.unpacker.unpack(r.codec, p.unpacked[at:at+r.length], p.stored[r.at:end]); err != nil {
			return r.file.damaged("compressed data for offset %d: %v", r.offset, err)
		}
		p.runs[i].at = at
		at += r.length
	}
	return nil
}

func (p *piece) write(to Sink) error {
	for i := 0; i < len(p.runs); i++ {
		r := p.runs[i]
		buffer := p.stored
		if r.codec != uncompressed {
			buffer = p.unpacked
			for i+1 < len(p.runs) && p.runs[i+1].codec == r.codec && p.runs[i+1].offset == r.offset+r.length {
				i++
				r.length += p.runs[i].length
			}
		}
		if err := to.writeNonZero(int(r.device), r.offset, buffer[r.at:r.at+r.length]); err != nil {
			return err
		}
	}
	return to.Progress(p.after)
}

var zeroBlock [zeroBlockBytes]byte

func (s Sink) writeNonZero(device int, offset int64, p []byte) error {
	skip := func(at int, zeros bool) int {
		for at < len(p) {
			n := min(zeroBlockBytes-int((offset+int64(at))%zeroBlockBytes), len(p)-at)
			if bytes.Equal(p[at:at+n], zeroBlock[:n]) != zeros {
				break
			}
			at += n
		}
		return at
	}
	for start := skip(0, true); start < len(p); {
		end := skip(start, false)
		if err := s.Write(device, offset+int64(start), p[start:end]); err != nil {
			return err
		}
		start = skip(end, true)
	}
	return nil
}
