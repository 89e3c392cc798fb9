package grpcd

import (
	"context"
	"errors"
	"net/url"
	"strconv"

	"google.golang.org/protobuf/proto"
)

// follow sends what the method's route answers: at once, whenever it changes,
// and every Heartbeat. Each look is a request of its own, so that a caller whose
// key is revoked or whose right ends hears no more. send tells whether there is
// nothing to come.
func follow[O proto.Message](ctx context.Context, s *Server, in proto.Message, fresh func() O, send func(out O, index uint64) (last bool, err error)) error {
	var more url.Values
	for {
		out := fresh()
		index, err := s.ask(ctx, in, out, more)
		if err != nil {
			return err
		}
		if index == 0 {
			return errors.New("the route returned no index for a blocking query") // it would be asked again at once, for ever
		}
		last, err := send(out, index)
		if err != nil || last {
			return err
		}
		more = url.Values{"index": {strconv.FormatUint(index, 10)}, "wait": {Heartbeat.String()}}
	}
}
