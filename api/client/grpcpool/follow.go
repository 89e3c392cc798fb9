package grpcpool

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/debvisor/debvisor/api"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// followFailuresMax is how often in a row a stream may break off before a message
// came.
const followFailuresMax = 10

// Follow receives the messages of a stream until it ends, each says so, or ctx
// is over. A stream that breaks off, with its node or because it lasted as long
// as the node allows, is opened again: such a stream begins with how things are,
// so that nothing is missed but what was between.
func Follow[T any](ctx context.Context, open func(ctx context.Context) (grpc.ServerStreamingClient[T], error), each func(*T) (more bool, err error)) error {
	for failures := 0; ; failures++ {
		err := receive(ctx, open, func(m *T) (bool, error) {
			failures = 0
			return each(m)
		})
		if err == nil || ctx.Err() != nil || !elsewhere(err) || failures == followFailuresMax || !sleep(ctx, pause(failures+1, err)) {
			return err
		}
	}
}

func receive[T any](ctx context.Context, open func(ctx context.Context) (grpc.ServerStreamingClient[T], error), each func(*T) (bool, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := open(ctx)
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if more, err := each(m); err != nil || !more {
			return err
		}
	}
}

// ErrorOf is the error of a node in a status; nil when there is none, as where no
// node was reached.
func ErrorOf(err error) *api.Error {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*debvisorv1.Error); ok {
			return apiError(e)
		}
	}
	return nil
}

func apiError(e *debvisorv1.Error) *api.Error {
	out := &api.Error{Code: api.Code(e.GetCode()), Message: e.GetMessage(), Kind: e.GetKind(), Key: e.GetKey(), Field: e.GetField(),
		Allowed: e.GetAllowed(), Next: e.GetNext(), RetryAfter: int(e.GetRetryAfter()), RequestID: e.GetRequestId(),
		Objects: e.GetObjects(), Hint: e.GetHint(), MessageHint: e.GetMessageHint()}
	if c := e.GetCommand(); c != nil {
		out.Command = &api.AdviceParts{Words: c.GetWords(), Tenant: c.GetTenant()}
	}
	if o := e.GetOverride(); o != nil {
		out = out.Unless(o.GetOption(), o.GetHint())
	}
	for _, d := range e.GetDetails() {
		out.Details = append(out.Details, apiError(d))
	}
	return out
}
