// Package panics keeps a bug in an optional service from ending the process that renews leases.
//
// A [Monitor] travels in a context. Without one, the functions of this package recover nothing, so Apply, fencing, clients and
// unit tests still crash. See docs/adr/0051-optional-services-contain-their-panics.md.
package panics

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/backoff"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

var (
	restartDelay = backoff.Policy{First: time.Second, Max: time.Minute}
	errAborted   = errors.New("aborted after a panic")
)

// scope is the work that a panic aborts.
type scope struct {
	monitor *Monitor
	abort   context.CancelCauseFunc
}

type scopeKey struct{}

func scopeOf(ctx context.Context) (scope, bool) {
	s, ok := ctx.Value(scopeKey{}).(scope)
	return s, ok
}

// Watch returns a context in which panics are contained. A nil Monitor returns ctx.
func (m *Monitor) Watch(ctx context.Context) context.Context {
	if m == nil {
		return ctx
	}
	return context.WithValue(ctx, scopeKey{}, scope{m, func(error) {}})
}

// Call runs a function once. A panic in it, or in a goroutine with [Catch], cancels its context and becomes its error.
func Call(ctx context.Context, run func(context.Context) error) error {
	_, err := attempt(ctx, run)
	return err
}

// Loop is like Call, but starts the function again after a panic, until ctx ends.
func Loop(ctx context.Context, run func(context.Context) error) error {
	for failures := 1; ; failures++ {
		if panicked, err := attempt(ctx, run); !panicked {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(restartDelay.Delay(failures)):
		}
	}
}

// Retry starts a function again after a panic, and cancels nothing. It is for the parts of a service that cannot start twice as
// a whole, e.g. because it closes its sockets when it ends.
func Retry(ctx context.Context, run func()) {
	_ = Loop(ctx, func(context.Context) error { // it only returns this function's error
		run()
		return nil
	})
}

func attempt(ctx context.Context, run func(context.Context) error) (panicked bool, err error) {
	s, watched := scopeOf(ctx)
	if !watched {
		return false, run(ctx)
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	ctx = context.WithValue(ctx, scopeKey{}, scope{s.monitor, abort})
	func() {
		defer Catch(ctx)
		err = run(ctx)
	}()
	if errors.Is(context.Cause(ctx), errAborted) {
		return true, failure()
	}
	return false, err
}

// Go starts a goroutine with [Catch].
func Go(ctx context.Context, group *sync.WaitGroup, run func()) {
	group.Go(func() {
		defer Catch(ctx)
		run()
	})
}

// Catch is deferred. It recovers a panic, and cancels the enclosing Call or Loop. A function that defers the wait for its
// goroutines defers Catch on the next line, or a panic would wait for them forever.
func Catch(ctx context.Context) {
	if s, watched := scopeOf(ctx); watched && s.monitor.Note(recover()) {
		s.abort(errAborted)
	}
}

// CatchError is deferred. It turns a panic into an error, and cancels nothing.
func CatchError(ctx context.Context, err *error) {
	if s, watched := scopeOf(ctx); watched && s.monitor.Note(recover()) {
		*err = failure()
	}
}

// failure omits the value of the panic, which may quote a secret.
func failure() error {
	return api.Errorf(api.CodeInternal, "internal error: a service panicked").Do("[[see: %s]]", cmdline.New("health"))
}

// fatal is a panic that this package does not contain.
type fatal struct{ cause any }

// Escalate is deferred by fencing code that an optional service calls. Its panic then ends the process.
func Escalate() {
	if cause := recover(); cause != nil {
		panic(fatal{cause})
	}
}
