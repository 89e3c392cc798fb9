package remote

import (
	"io"
	"io/fs"
	"slices"
	"sync"
)

const (
	chunksAheadMax = 12        // of ReadBytesMax each; enough for 1 Gbit/s at a round trip of 100 ms
	skipBytesMax   = 256 << 10 // of data between two reads that still count as sequential
)

// readAhead requests the data that follows sequential reads. Its window grows with each of them, and any other read resets it.
type readAhead struct {
	mu     sync.Mutex // held during a read
	file   string
	end    int64   // of the last read
	window int     // in chunks
	chunks []chunk // adjacent
	free   [][]byte
}

// chunk is a hole from start to offset, and then data.
type chunk struct {
	start, offset int64
	data          []byte
	wait          func() error
}

func (k chunk) end() int64 { return k.offset + int64(len(k.data)) }

func (c content) ReadAt(p []byte, offset int64) (int, error) {
	if offset < 0 {
		return 0, fs.ErrInvalid
	}
	n := int(max(0, min(int64(len(p)), c.SizeBytes-offset)))
	if err := c.files.ahead.read(c, p[:n], offset); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// request asks for the bytes of p, which belongs to the receiver until wait returns.
func (c content) request(p []byte, offset int64) (wait func() error) {
	var answers []<-chan error
	for part := range slices.Chunk(p, ReadBytesMax) {
		wanted := &Range{File: c.Name, Offset: offset, Length: int64(len(part))}
		answers = append(answers, c.files.ask(Message{Read: wanted}, func(r io.Reader) error { return readExactly(r, part) }))
		offset += wanted.Length
	}
	return sync.OnceValue(func() (err error) {
		for _, answer := range answers {
			if failed := <-answer; failed != nil {
				err = failed
			}
		}
		return err
	})
}

func (a *readAhead) read(c content, p []byte, offset int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isSequential(c, offset) {
		a.window = min(chunksAheadMax, a.window+1+len(p)/ReadBytesMax)
	} else {
		a.window = 0
		a.chunks = nil
	}
	a.file = c.Name
	a.end = offset + int64(len(p))
	for len(p) > 0 && len(a.chunks) > 0 && a.chunks[0].start <= offset {
		k := a.chunks[0]
		if err := k.wait(); err != nil {
			return err
		}
		n := 0
		switch {
		case offset < k.offset:
			n = int(min(int64(len(p)), k.offset-offset))
			clear(p[:n])
		case offset < k.end():
			n = copy(p, k.data[offset-k.offset:])
		default:
			a.free = append(a.free, k.data)
			a.chunks = a.chunks[1:]
		}
		p = p[n:]
		offset += int64(n)
	}
	wait := c.request(p, offset)
	a.refill(c)
	return wait()
}

// isSequential also accepts a small overlap, as the reads of compressed clusters have.
func (a *readAhead) isSequential(c content, offset int64) bool {
	if a.file != c.Name || offset < a.end-skipBytesMax {
		return false
	}
	if offset <= a.end+skipBytesMax || len(a.chunks) > 0 && offset < a.chunks[len(a.chunks)-1].end() {
		return true
	}
	start, _, err := c.NextData(a.end)
	return err == nil && offset <= start
}

// refill ignores errors, because the next read gets them too.
func (a *readAhead) refill(c content) {
	for len(a.chunks) < a.window {
		k := chunk{start: a.end}
		if len(a.chunks) > 0 {
			k.start = a.chunks[len(a.chunks)-1].end()
		}
		var length int64
		k.offset, length = c.nextSpan(k.start)
		if length == 0 {
			return
		}
		if last := len(a.free) - 1; last >= 0 {
			k.data = a.free[last][:length]
			a.free = a.free[:last]
		} else {
			k.data = make([]byte, length, ReadBytesMax)
		}
		k.wait = c.request(k.data, k.offset)
		a.chunks = append(a.chunks, k)
	}
}

// nextSpan returns at most ReadBytesMax that begin and end with data.
func (c content) nextSpan(from int64) (offset, length int64) {
	offset, end, err := c.NextData(from)
	if err != nil {
		return 0, 0
	}
	limit := min(offset+ReadBytesMax, c.SizeBytes)
	for end < limit {
		start, next, err := c.NextData(end)
		if err != nil || start >= limit {
			break
		}
		end = next
	}
	return offset, min(end, limit) - offset
}
