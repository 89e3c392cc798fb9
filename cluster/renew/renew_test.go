package main

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// TestRenewalsReachALeaderWhoseNameIsNotKnownYet: a node that was started again hears who leads
// before it has applied the entry by which that one joined.
func TestRenewalsReachALeaderWhoseNameIsNotKnownYet(t *testing.T) {
	t.Parallel()
	server, _ := oneNode(t)
	var leader sync.WaitGroup
	t.Cleanup(leader.Wait)
	leader.Go(func() {
		_ = acceptTunnels(t.Context(), server.Tunnel(), hclog.NewNullLogger(), func(context.Context, net.Conn, tunnelRequest) (func(context.Context, net.Conn), error) {
			return func(_ context.Context, conn net.Conn) {
				for in := (fsm.Renewal{}); readJSONLine(conn, &in) == nil; {
					_ = writeJSONLine(conn, renewAnswer{Epoch: in.Epoch, Seq: in.Seq})
				}
			}, nil
		})
	})
	r := &renewals{node: &node{server: server, tunnels: &tunnels{server: server}}}
	defer r.close()
	if err := r.to(cluster.Peer{ID: server.Self().ID}).Renew(t.Context(), fsm.Renewal{Node: "node2", Epoch: 1, Seq: 7}); err != nil {
		t.Errorf("the lease is not renewed: %v", err)
	}
}
