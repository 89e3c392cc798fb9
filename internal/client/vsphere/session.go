package vsphere

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
)

const program = "debvisor-vsphere"

// Session is a running program that has logged in. It is safe for concurrent use.
type Session struct {
	process *exec.Cmd
	calls   *rpc.Client
}

// Connect starts the program. The caller closes the Session.
func Connect(ctx context.Context, login Login) (*Session, error) {
	path, err := findProgram()
	if err != nil {
		return nil, err
	}
	process := exec.Command(path) // #nosec G204 -- our own program; it outlives ctx to clean up
	process.Stderr = os.Stderr
	var pipes struct {
		io.Reader
		io.WriteCloser
	}
	pipes.WriteCloser, err = process.StdinPipe()
	if err != nil {
		return nil, err
	}
	pipes.Reader, err = process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := process.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", path, err)
	}
	s := &Session{process: process, calls: rpc.NewClient(pipes)}
	login.Protocol = Protocol
	if _, err := call[None](ctx, s, "Login", login); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func findProgram() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	dir := filepath.Dir(self)
	for _, name := range []string{filepath.Join(dir, program), filepath.Join(dir, "../libexec/debvisor", program), program} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", api.Errorf(api.CodeNotFound, "the program %s is not installed", program).
		Do("install the Debian package, or save the release's file as %s; in a source tree, run: make vsphere", filepath.Join(dir, program))
}

// Close waits until the program has ended its exports, removed its snapshots and logged out.
func (s *Session) Close() {
	_ = s.calls.Close()
	_ = s.process.Wait() // it reports its own failures
}

func call[Result any](ctx context.Context, s *Session, method string, argument any) (Result, error) {
	var none, result Result
	if err := ctx.Err(); err != nil {
		return none, err
	}
	select {
	case <-ctx.Done():
		return none, ctx.Err()
	case done := <-s.calls.Go(Service+"."+method, argument, &result, nil).Done:
		return result, decodeError(done.Error)
	}
}

// EncodeError keeps the code and the remedy of an error, of which net/rpc carries only the text.
func EncodeError(e *api.Error) error {
	raw, _ := json.Marshal(e) // a plain struct
	return errors.New(string(raw))
}

func decodeError(err error) error {
	if err == nil {
		return nil
	}
	var e api.Error
	if json.Unmarshal([]byte(err.Error()), &e) != nil {
		return fmt.Errorf("%s has failed: %s", program, err.Error())
	}
	return &e
}

// Inventory lists what the user can see.
func (s *Session) Inventory(ctx context.Context) (Inventory, error) {
	return call[Inventory](ctx, s, "Inventory", None(false))
}

// Inspect reads the current state of a VM of the Inventory.
func (s *Session) Inspect(ctx context.Context, ref string) (VM, error) {
	return call[VM](ctx, s, "Inspect", ref)
}

// ShutDown asks a guest to shut down, and does not wait for it.
func (s *Session) ShutDown(ctx context.Context, ref string) error {
	_, err := call[None](ctx, s, "ShutDown", ref)
	return err
}

// TakeSnapshot creates the Snapshot of a VM. It cannot be interrupted, because vSphere would finish it anyway.
func (s *Session) TakeSnapshot(ref string) error {
	_, err := call[None](context.Background(), s, "TakeSnapshot", ref)
	return err
}

// RemoveSnapshot removes the Snapshot of a VM, if it has one.
func (s *Session) RemoveSnapshot(ref string) error {
	_, err := call[None](context.Background(), s, "RemoveSnapshot", ref)
	return err
}

// Download begins the export of a disk. A read returns no bytes if vSphere has sent none for a moment.
func (s *Session) Download(ctx context.Context, e Export) (io.ReadCloser, error) {
	if _, err := call[None](ctx, s, "Open", e); err != nil {
		return nil, err
	}
	return &download{ctx: ctx, session: s, vm: e.VM}, nil
}

type download struct {
	ctx     context.Context
	session *Session
	vm      string
	chunk   Chunk
}

func (d *download) Read(p []byte) (n int, err error) {
	if len(d.chunk.Bytes) == 0 && !d.chunk.End {
		d.chunk, err = call[Chunk](d.ctx, d.session, "Next", d.vm)
	}
	if d.chunk.End {
		return 0, io.EOF
	}
	n = copy(p, d.chunk.Bytes)
	d.chunk.Bytes = d.chunk.Bytes[n:]
	return n, err
}

func (d *download) Close() error {
	_, err := call[None](context.Background(), d.session, "Close", d.vm)
	return err
}
