package grpcd_test

import (
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

func TestACallContinuesTheCallersTrace(t *testing.T) {
	t.Parallel()
	const id = "4bf92f3577b34da6a3ce929d0e0e4736"
	s, header := newServer(t), metadata.MD{}
	ctx := metadata.AppendToOutgoingContext(s.ctx(), "traceparent", "00-"+id+"-00f067aa0ba902b7-01")
	_, err := v1.NewNodeServiceClient(s.root()).ListNodes(ctx, &v1.ListNodesRequest{}, grpc.Header(&header))
	if err != nil || !slices.Equal(header.Get("x-trace-id"), []string{id}) {
		t.Errorf("got %v, %v", header, err)
	}
}
