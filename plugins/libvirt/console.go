package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Bounds of consoles.
const (
	consoleLogMax  = 4 << 20 // bytes; a longer log is cut
	consoleLogKeep = 1 << 20 // bytes that are left of it
	drainTimeout   = 500 * time.Millisecond
	reopenTries    = 5 // in a row, of a stream that ends while the guest goes on
	reopenPause    = 300 * time.Millisecond
	reopenTimeout  = 5 * time.Second // of one try
	// farewellTimeout is how long the daemon may take to answer the end of a stream.
	farewellTimeout = 5 * time.Second
	// settleTime is what typing waits for after a stream was opened: libvirt may
	// end one that follows closely on another, when it clears the other away, and
	// what was typed into it would be lost.
	settleTime = 250 * time.Millisecond
)

// Console implements plugins.Hypervisor. Output is read from the log that QEMU
// writes, so that every viewer sees all of it and replay leaves no gap; input
// goes through libvirt's console stream, which the viewers of a guest share.
func (h *Hypervisor) Console(ctx context.Context, id string, replay bool) (io.ReadWriteCloser, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	c, err := h.connect(ctx)
	if err != nil {
		return nil, err
	}
	f, err := h.look(ctx, c, id)
	if err != nil {
		return nil, err
	}
	if f == nil {
		return nil, api.Errorf(api.CodeNotFound, "no domain %s", id)
	}
	if !f.executing() {
		return nil, api.Errorf(api.CodeConflict, "the VM is not running").On(api.KindVM, f.xml.Name).Do("start the VM, then open its console")
	}
	if f.adopted() {
		if err := h.adoptedPort(ctx, c, f); err != nil {
			return nil, err
		}
	}
	tail, err := openTail(filepath.Join(h.config.StateDir, id, consoleFile), replay)
	if err != nil {
		return nil, err
	}
	line, err := h.takeLine(ctx, f)
	if err != nil {
		tail.close()
		return nil, err
	}
	k := &console{hypervisor: h, id: id, line: line, tail: tail, closed: make(chan struct{}), over: make(chan struct{}), moved: make(chan struct{})}
	go k.watch()
	return k, nil
}

// console is one viewer. Read has one caller at a time.
type console struct {
	hypervisor *Hypervisor
	id         string
	tail       *tail
	once       sync.Once
	closed     chan struct{} // by Close
	over       chan struct{} // closed when no line is opened any more

	mu    sync.Mutex // guards below
	line  *serialLine
	moved chan struct{} // closed when another line has taken its place
}

// watch ends the reading when the guest does, once its last words are read. A
// stream that ends while the guest goes on is opened again: the daemon may drop
// one for reasons of its own.
func (k *console) watch() {
	defer k.tail.finish()
	defer close(k.over)
	for tries := 0; tries < reopenTries; tries++ {
		line, _ := k.current()
		opened := time.Now()
		select {
		case <-k.closed:
			return
		case <-line.done:
		}
		if time.Since(opened) > reopenTimeout {
			tries = 0
		}
		if !k.reopen(line) {
			return
		}
	}
}

// current is the line in use, and a channel that closes when it was replaced.
func (k *console) current() (*serialLine, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.line, k.moved
}

// reopen replaces a line that ended. It reports whether the console goes on.
func (k *console) reopen(ended *serialLine) bool {
	select {
	case <-k.closed:
		return false
	case <-time.After(reopenPause):
	}
	if k.hypervisor.isXen() && !k.awaitTransition() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), reopenTimeout)
	defer cancel()
	c, err := k.hypervisor.connect(ctx)
	if err != nil {
		return false
	}
	f, err := k.hypervisor.look(ctx, c, k.id)
	if err != nil || f == nil || !f.executing() {
		return false
	}
	line, err := k.hypervisor.takeLine(ctx, f)
	if err != nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	select {
	case <-k.closed: // Close has let go of the old line, and nobody would of this one
		k.hypervisor.dropLine(k.id, line)
		return false
	default:
	}
	k.line = line
	close(k.moved)
	k.moved = make(chan struct{})
	k.hypervisor.dropLine(k.id, ended)
	return true
}

// Read blocks until the guest prints. It returns io.EOF when the guest ended,
// the connection broke or the console was closed.
func (k *console) Read(p []byte) (int, error) {
	select {
	case <-k.closed:
		return 0, io.EOF
	default:
		return k.tail.read(p)
	}
}

// Write types into the guest. While the stream is being opened again it waits,
// and until a new one has settled. What is typed in the instant in which a
// settled stream drops may be lost.
func (k *console) Write(p []byte) (written int, err error) {
	for {
		select {
		case <-k.closed:
			return written, io.ErrClosedPipe
		default:
		}
		line, moved := k.current()
		select {
		case <-k.closed:
			return written, io.ErrClosedPipe
		case <-line.settled:
		case <-line.done:
		}
		n := 0
		n, err = line.input.Write(p[written:])
		if written += n; err == nil {
			return written, nil
		}
		select {
		case <-k.closed:
			return written, io.ErrClosedPipe
		case <-k.over:
			return written, err
		case <-moved:
		}
	}
}

// Close ends the console; a Read that waits returns.
func (k *console) Close() error {
	k.once.Do(func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		close(k.closed)
		k.hypervisor.dropLine(k.id, k.line)
		k.tail.close()
	})
	return nil
}

// serialLine is the open stream to one guest's serial port, on a connection of
// its own, because the library delivers a connection's packets in order and a
// slow stream would hold up all else.
//
// Its connection is closed once the daemon has answered the end of the stream,
// and not before: when a connection ends while its stream is being opened,
// libvirt 9.0 keeps the stream of a client that is no more, and crashes as soon
// as the next one takes the console over.
type serialLine struct {
	port    serialPort
	input   *io.PipeWriter
	settled chan struct{} // closed settleTime after the stream was opened
	done    chan struct{} // closed when the stream ended

	// Guarded by Hypervisor.mu.
	users int  // 0: it ends
	over  bool // it has ended
}

// end has the stream ended, as soon as it is open. done tells when it is.
func (l *serialLine) end() {
	_ = l.input.Close() // the library then says so
	hung := time.AfterFunc(farewellTimeout, l.port.close)
	go func() {
		<-l.done
		hung.Stop()
	}()
}

func (h *Hypervisor) takeLine(ctx context.Context, f *found) (*serialLine, error) {
	release, err := h.locks.take(ctx, "console "+f.xml.UUID)
	if err != nil {
		return nil, err
	}
	defer release()
	l, err := h.sharedLine(ctx, f.xml.UUID)
	if l != nil || err != nil {
		return l, err
	}
	output, err := h.lineOutput(f)
	if err != nil {
		return nil, err
	}
	port, err := h.openPort(ctx, f)
	if err != nil {
		_ = output.Close()
		return nil, err
	}
	in, input := io.Pipe()
	l = &serialLine{port: port, input: input, settled: make(chan struct{}), done: make(chan struct{}), users: 1}
	time.AfterFunc(settleTime, func() { close(l.settled) })
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		port.close()
		_ = output.Close()
		return nil, errClosed()
	}
	h.lines[f.xml.UUID] = l
	h.mu.Unlock()
	go func() {
		defer close(l.done)
		err := port.run(in, output)
		_ = in.CloseWithError(io.ErrClosedPipe)
		port.close()
		_ = output.Close()
		h.lineEnded(f.xml.UUID, l, err)
	}()
	return l, nil
}

// serialPort is a connection to a guest's serial port.
type serialPort struct {
	run   func(in io.Reader, out io.Writer) error // copies both ways until either side ends
	close func()
}

func (h *Hypervisor) openPort(ctx context.Context, f *found) (serialPort, error) {
	if f.inTransition { // its pseudo-terminal may belong to another guest by now
		return serialPort{}, errInTransition(f)
	}
	if f.hasXenSockets() {
		return h.openXenSerial(ctx, f)
	}
	own, err := h.dialOwnWith(ctx, forOneStream)
	if err != nil {
		return serialPort{}, err
	}
	return serialPort{close: own.close, run: func(in io.Reader, out io.Writer) error {
		// Forced: a viewer that another program left behind must not lock us out.
		return own.api.DomainOpenConsoleBidirectional(f.handle, nil, in, out, uint32(libvirt.DomainConsoleForce))
	}}, nil
}

// sharedLine is the guest's open line with one more user, or nil once there is
// none and a new one may be opened.
func (h *Hypervisor) sharedLine(ctx context.Context, id string) (*serialLine, error) {
	for {
		h.mu.Lock()
		l, pause := h.lines[id], reopenPause-time.Since(h.linesEnded[id])
		ends := l != nil && !l.over
		if ends && l.users > 0 {
			l.users++
			h.mu.Unlock()
			return l, nil
		}
		h.mu.Unlock()
		if !ends {
			return nil, pauseFor(ctx, pause)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.done:
		}
	}
}

func pauseFor(ctx context.Context, pause time.Duration) error {
	if pause <= 0 {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(pause):
		return nil
	}
}

// lineEnded forgets a line. After one that broke, libvirt 9 may mistake a new
// stream for the one that it clears away: the next one waits for a moment.
func (h *Hypervisor) lineEnded(id string, l *serialLine, err error) {
	h.config.Logger.Debug("console stream ended", "id", id, "error", err)
	h.mu.Lock()
	defer h.mu.Unlock()
	l.over = true
	if l.users > 0 || err != nil {
		maps.DeleteFunc(h.linesEnded, func(_ string, at time.Time) bool { return time.Since(at) > reopenPause })
		h.linesEnded[id] = time.Now()
	}
	h.forgetLine(id, l)
}

// forgetLine drops a line that is over and has no user. The caller holds mu.
func (h *Hypervisor) forgetLine(id string, l *serialLine) {
	if l.over && l.users == 0 && h.lines[id] == l {
		delete(h.lines, id)
	}
}

func (h *Hypervisor) dropLine(id string, l *serialLine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.users--; l.users > 0 {
		return
	}
	if !l.over {
		l.end()
	}
	h.forgetLine(id, l)
}

// tail follows a log file as it grows, is cut or is replaced by a new one. One
// caller at a time reads; close may be called at any time.
type tail struct {
	path   string
	notify *os.File // inotify on the directory: a machine has 128 of them by default

	mu     sync.Mutex // guards below
	file   *os.File
	ended  bool // what is in the log is the last of it
	closed bool
}

func openTail(path string, replay bool) (*tail, error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("watch console log: %w", err)
	}
	t := &tail{path: path, notify: os.NewFile(uintptr(fd), "inotify")}
	if _, err := unix.InotifyAddWatch(fd, filepath.Dir(path), unix.IN_MODIFY|unix.IN_CREATE|unix.IN_MOVED_TO); err != nil {
		t.close()
		return nil, fmt.Errorf("watch console log: %w", err)
	}
	if replay {
		// At the end of the rotated file, follow switches to the current one.
		if t.file, err = os.Open(path + rotatedSuffix); err == nil {
			return t, nil
		}
	}
	if t.file, err = os.Open(path); err != nil {
		t.close()
		if errors.Is(err, os.ErrNotExist) {
			return nil, api.Errorf(api.CodeUnavailable, "the VM has no console log on this node").Do("stop and start the VM")
		}
		return nil, fmt.Errorf("open console log: %w", err)
	}
	if !replay {
		if _, err := t.file.Seek(0, io.SeekEnd); err != nil {
			t.close()
			return nil, fmt.Errorf("open console log: %w", err)
		}
	}
	return t, nil
}

func (t *tail) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	_ = t.notify.Close()
	if t.file != nil {
		_ = t.file.Close()
	}
}

// finish lets read return what is in the log already and then io.EOF.
func (t *tail) finish() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	_ = t.notify.SetReadDeadline(time.Now().Add(drainTimeout))
}

// state is the file that is read now, and whether anything is waited for.
func (t *tail) state() (file *os.File, ended, closed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.file, t.ended, t.closed
}

func (t *tail) read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	events := make([]byte, 4096)
	for {
		file, _, _ := t.state()
		n, err := file.Read(p)
		if n > 0 {
			return n, nil
		}
		again := false
		if err == nil || errors.Is(err, io.EOF) {
			again, err = t.follow()
		}
		if again {
			continue
		}
		if err == nil {
			_, err = t.notify.Read(events)
		}
		if err == nil {
			continue
		}
		if _, ended, closed := t.state(); closed || ended && errors.Is(err, os.ErrDeadlineExceeded) {
			t.close()
			return 0, io.EOF
		}
		return 0, fmt.Errorf("read console log: %w", err)
	}
}

// follow notices at the end of the file that it was cut or replaced.
func (t *tail) follow() (again bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false, os.ErrClosed
	}
	now, err := os.Stat(t.path)
	if err != nil {
		return false, nil // between the old file and the new one, or removed
	}
	mine, err := t.file.Stat()
	if err != nil {
		return false, fmt.Errorf("read console log: %w", err)
	}
	if !os.SameFile(now, mine) {
		next, err := os.Open(t.path)
		if err != nil {
			return false, nil
		}
		_ = t.file.Close()
		t.file = next
		return true, nil
	}
	at, err := t.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return false, fmt.Errorf("read console log: %w", err)
	}
	if mine.Size() < at {
		_, err = t.file.Seek(0, io.SeekEnd)
	}
	return false, err
}

// trimLog keeps the end of a log that grew too long. QEMU appends to it, so
// cutting it in place is safe.
func trimLog(path string) error {
	stat, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && stat.Size() <= consoleLogMax {
		return nil
	}
	if err != nil {
		return fmt.Errorf("trim console log: %w", err)
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("trim console log: %w", err)
	}
	defer func() { _ = f.Close() }()
	kept := make([]byte, consoleLogKeep)
	n, err := f.ReadAt(kept, stat.Size()-consoleLogKeep)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("trim console log: %w", err)
	}
	if err := f.Truncate(0); err != nil {
		return fmt.Errorf("trim console log: %w", err)
	}
	if _, err := f.Write(kept[:n]); err != nil {
		return fmt.Errorf("trim console log: %w", err)
	}
	return shiftTimes(path, stat.Size()-consoleLogKeep, int64(n))
}
