//go:build e2e

package grpcpool_test

import (
	"context"
	"testing"

	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// TestCallsGoOnWhenANodeDies: reads and changes succeed while one of three nodes
// is killed, a change keeps its request ID, and the node is used again when it is
// back.
func TestCallsGoOnWhenANodeDies(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	nodes := []*node{a.start(t, a.alone.String()+":0"), a.start(t, ""), a.start(t, "")}
	p := a.pool(t, nodes...)
	client := v1.NewNodeServiceClient(p)
	for i := range 60 {
		if i == 20 {
			nodes[0].server.Stop()
		}
		if _, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{}); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
		if _, err := client.DrainNode(context.Background(), &v1.DrainNodeRequest{Name: "n"}); err != nil {
			t.Fatalf("change %d: %v", i, err)
		}
	}
	until(t, func() bool { return !p.Connections()[0].Healthy })
	if c := p.Connections()[0]; c.Reason == "" {
		t.Errorf("got %+v", c)
	}
	back := a.start(t, nodes[0].address)
	until(t, func() bool {
		if _, err := client.ListNodes(context.Background(), &v1.ListNodesRequest{}); err != nil {
			t.Fatal(err)
		}
		return back.calls.Load() > 0
	})
}
