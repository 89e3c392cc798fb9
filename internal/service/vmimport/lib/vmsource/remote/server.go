package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

const (
	callsMax     = 64 // unanswered at a time
	nameBytesMax = 1024
	abortGrace   = 2 * time.Second // for the answers that are under way
)

// Files is the node's side of an import: a vmsource.FS whose reads the client answers.
type Files struct {
	Request Request

	conn     *websocket.Conn
	life     context.Context // its end closes the connection
	hangUp   context.CancelFunc
	listed   map[string]File
	receiver sync.WaitGroup
	ahead    readAhead

	sending sync.Mutex // keeps calls in the order of their messages
	calls   chan *call // nil after Close

	mu     sync.Mutex // guards below
	opened map[string]File
	err    error
	grace  *time.Timer
	mapped Range // ranges describes this part of one file
	ranges [][2]int64
}

// call is a message that awaits its answer.
type call struct {
	read func(io.Reader) error
	done chan error
}

// Receive reads the client's request. The caller closes the Files, and then the connection.
func Receive(ctx context.Context, conn *websocket.Conn) (*Files, error) {
	conn.SetReadLimit(MessageBytesMax)
	within, cancel := context.WithTimeout(ctx, IdleMax)
	defer cancel()
	_, raw, err := conn.Read(within)
	if err != nil {
		return nil, lost(err)
	}
	request, err := parseRequest(raw)
	if err != nil {
		return nil, err
	}
	calls := make(chan *call, callsMax)
	f := &Files{Request: request, conn: conn, calls: calls, listed: map[string]File{}, opened: map[string]File{}}
	for _, file := range request.Files {
		f.listed[file.Name] = file
	}
	f.life, f.hangUp = context.WithCancel(context.WithoutCancel(ctx))
	f.receiver.Go(func() {
		for c := range calls {
			c.done <- f.receive(c)
		}
	})
	return f, nil
}

func parseRequest(raw []byte) (r Request, err error) {
	if bytes.Count(raw, []byte(",")) > 8*vmsource.FilesMax { // a short list entry takes far more memory once it is decoded
		return r, api.Errorf(api.CodeLimit, "the request has too many values")
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil {
		return r, api.Errorf(api.CodeInvalid, "the request cannot be parsed: %.200v", err)
	}
	for _, f := range r.Files {
		if f.Name == "" || len(f.Name) > nameBytesMax || f.SizeBytes < 0 || f.SizeBytes > api.VolumeSizeMax {
			return r, api.Invalid("files", "%.80q has an invalid name or size", f.Name)
		}
	}
	return r, nil
}

// Send sends a message that has no answer.
func (f *Files) Send(m Message) error { return sendJSON(f.life, f.conn, m) }

// Abort makes all further reads fail. If a read is still waiting after a short time, it closes the connection.
func (f *Files) Abort(cause error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = cause
		f.grace = time.AfterFunc(abortGrace, f.hangUp)
	}
}

// Err is why reads fail; nil: they do not.
func (f *Files) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Close waits for the answers that are under way.
func (f *Files) Close() {
	f.Abort(fs.ErrClosed)
	f.sending.Lock()
	close(f.calls)
	f.calls = nil
	f.sending.Unlock()
	f.receiver.Wait()
	f.grace.Stop()
	f.hangUp()
}

func (f *Files) ask(m Message, read func(io.Reader) error) <-chan error {
	c := &call{read: read, done: make(chan error, 1)}
	f.sending.Lock()
	defer f.sending.Unlock()
	err := f.Err()
	if err == nil {
		err = f.Send(m)
	}
	if err != nil {
		f.Abort(err)
		c.done <- err
	} else {
		f.calls <- c
	}
	return c.done
}

func (f *Files) receive(c *call) error {
	ctx, cancel := context.WithTimeout(f.life, IdleMax)
	defer cancel()
	_, r, err := f.conn.Reader(ctx)
	if err == nil {
		err = c.read(r)
	}
	if err != nil {
		f.Abort(lost(err))
	}
	return f.Err()
}

// Names implements vmsource.FS.
func (f *Files) Names() []string { return slices.Sorted(maps.Keys(f.listed)) }

// Open implements vmsource.FS.
func (f *Files) Open(name string) (vmsource.Content, error) {
	listed, ok := f.listed[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	if listed.Withheld {
		return nil, notOffered(&Range{File: name})
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.opened[name] = listed
	if listed.Stream {
		return vmsource.OneWay{Stream: &stream{files: f, name: name}, DiskBytes: listed.SizeBytes}, nil
	}
	return content{f, listed}, nil
}

// Opened returns the files that were opened so far, by name.
func (f *Files) Opened() map[string]File {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.opened)
}

// content implements vmsource.Content and vmsource.Sparse.
type content struct {
	files *Files
	File
}

func (c content) Size() int64 { return c.SizeBytes }

func readExactly(r io.Reader, p []byte) error {
	if _, err := io.ReadFull(r, p); err != nil {
		return err
	}
	extra, err := io.Copy(io.Discard, r)
	if extra > 0 {
		return errors.New("the client sent more bytes than were requested")
	}
	return err
}

func (c content) NextData(offset int64) (start, end int64, err error) {
	if !c.Sparse || offset >= c.SizeBytes {
		return min(offset, c.SizeBytes), c.SizeBytes, nil
	}
	ranges, err := c.rangesFrom(offset)
	if err != nil || len(ranges) == 0 {
		return c.SizeBytes, c.SizeBytes, err
	}
	next := ranges[sort.Search(len(ranges), func(i int) bool { return ranges[i][1] > offset })]
	return max(offset, next[0]), next[1], nil
}

// rangesFrom returns ranges of data of which at least one ends after the offset, or none if the rest of the file is a hole.
func (c content) rangesFrom(offset int64) ([][2]int64, error) {
	f := c.files
	f.mu.Lock()
	known, ranges := f.mapped, f.ranges
	f.mu.Unlock()
	if known.File == c.Name && offset >= known.Offset && offset < known.Offset+known.Length {
		return ranges, nil
	}
	err := <-f.ask(Message{Map: &Range{File: c.Name, Offset: offset}}, func(r io.Reader) (err error) {
		ranges, err = parseRanges(r, offset, c.SizeBytes)
		return err
	})
	if err != nil {
		return nil, err
	}
	end := c.SizeBytes
	if len(ranges) > 0 {
		end = ranges[len(ranges)-1][1]
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mapped = Range{File: c.Name, Offset: offset, Length: end - offset}
	f.ranges = ranges
	return ranges, nil
}

func parseRanges(r io.Reader, offset, size int64) (ranges [][2]int64, err error) {
	const rangeBytesMax = 64
	raw, err := io.ReadAll(io.LimitReader(r, RangesMax*rangeBytesMax))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(raw, &ranges); err != nil {
		return nil, err
	}
	for _, next := range ranges {
		if next[0] < offset || next[1] <= next[0] || next[1] > size {
			return nil, errors.New("the client sent ranges that are out of order or outside the file")
		}
		offset = next[1]
	}
	return ranges, nil
}
