// Package vcenter answers the calls of package vsphere with govmomi. Its only changes to vSphere are the shutdown of a guest, and the
// snapshot of a rehearsal.
package vcenter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"net/url"
	"sync"
	"time"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/session"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/client/vsphere"
)

const (
	callTimeout    = 5 * time.Minute
	cleanupTimeout = 30 * time.Second // to end a lease, a view or the session
)

// server has one exported method for each call. Login comes first, and Inventory second.
type server struct {
	ctx      context.Context // ends with the input
	dialer   *dialer
	client   *vim25.Client
	user     *url.Userinfo
	entities map[reference]entity

	loggingIn  sync.Mutex // guards sessionKey
	sessionKey string

	hosts     sync.Map // the check of each host
	downloads sync.Map // *download by VM
	snapshots sync.Map // the reference of the snapshot by VM, until its removal has been tried
}

type reference = types.ManagedObjectReference

// Serve answers calls until the input or ctx ends. It then undoes what the caller has left in vSphere.
func Serve(ctx context.Context, in io.Reader, out io.WriteCloser) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &server{ctx: ctx}
	calls := rpc.NewServer()
	if err := calls.RegisterName(vsphere.Service, s); err != nil {
		return err
	}
	received, receive := io.Pipe()
	context.AfterFunc(ctx, func() { _ = receive.Close() })
	go func() { // a read of the standard input cannot be interrupted, and ends with the process
		defer cancel()
		_, _ = io.Copy(receive, in)
	}()
	calls.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{received, out})
	return s.cleanUp()
}

func (s *server) cleanUp() (failures error) {
	if s.sessionKey == "" {
		return nil
	}
	for _, d := range s.downloads.Range {
		d.(*download).stop()
	}
	for vm := range s.snapshots.Range {
		if s.RemoveSnapshot(vm.(string), nil) != nil {
			name := s.path(s.vm(vm.(string)).Reference())
			failures = errors.Join(failures, fmt.Errorf("the snapshot %s of %q may remain; delete it in vSphere", vsphere.Snapshot, name))
		}
	}
	release(session.NewManager(s.client).Logout)
	return failures
}

// release frees something that vSphere would otherwise expire.
func release(free func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_ = free(ctx)
}

// do runs one call with a valid session.
func (s *server) do(action string, f func(context.Context) error) error {
	return s.doWithin(s.ctx, callTimeout, action, f)
}

func (s *server) doWithin(ctx context.Context, timeout time.Duration, action string, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := s.session(ctx); err != nil {
		return explain(action, err)
	}
	return explain(action, guarded(func() error { return f(ctx) }))
}

// guarded keeps an unexpected answer, on which govmomi may panic, from ending the work on all other VMs.
func guarded(f func() error) (err error) {
	defer func() {
		if caught := recover(); caught != nil {
			err = fmt.Errorf("unexpected answer from vSphere: %v", caught)
		}
	}()
	return f()
}

// explain prepares an error for the caller.
func explain(action string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return vsphere.EncodeError(e)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // the URL of a disk contains its ticket
	}
	e := api.Errorf(api.CodeUnavailable, "cannot %s: %.500v", action, err)
	var denied *types.NoPermission
	_, isDenied := fault.As(err, &denied)
	switch {
	case fault.Is(err, &types.InvalidLogin{}):
		e = api.Errorf(api.CodeForbidden, "vSphere has refused the user name or the password").
			Do("check --user, which for vCenter includes the domain, e.g. administrator@vsphere.local")
	case isDenied:
		e.Code = api.CodeForbidden
		e.Next = "grant the vSphere user the privilege " + denied.PrivilegeId
	case fault.Is(err, &types.RestrictedVersion{}):
		e.Code = api.CodeForbidden
		e.Next = "the host's license forbids this; shut the VM down in vSphere, and import it without --rehearse"
	}
	return vsphere.EncodeError(e)
}

func (s *server) vm(ref string) *object.VirtualMachine {
	return object.NewVirtualMachine(s.client, reference{Type: "VirtualMachine", Value: ref})
}

func (s *server) ShutDown(vm string, _ *vsphere.None) error {
	return s.do("shut the guest down", s.vm(vm).ShutdownGuest)
}
