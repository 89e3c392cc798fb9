package renew

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/fsm"
)

// TestRenewalsReachALeaderWhoseNameIsNotKnownYet: a node that was started again hears who leads
// before it has applied the entry by which that one joined.
func TestRenewalsReachALeaderWhoseNameIsNotKnownYet(t *testing.T) {
	t.Parallel()
	server := oneNode(t)
	var leader sync.WaitGroup
	t.Cleanup(leader.Wait)
	leader.Go(func() {
		open := func(context.Context, net.Conn, tunnel.Request) (func(context.Context, net.Conn), error) {
			return func(_ context.Context, conn net.Conn) {
				for in := (fsm.Renewal{}); tunnel.ReadJSONLine(conn, &in) == nil; {
					_ = tunnel.WriteJSONLine(conn, renewAnswer{Epoch: in.Epoch, Seq: in.Seq})
				}
			}, nil
		}
		_ = tunnel.Serve(t.Context(), server.Tunnel(), hclog.NewNullLogger(), open)
	})
	r := New(Config{Cluster: server})
	defer r.Close()
	if err := r.to(cluster.Peer{ID: server.Self().ID}).Renew(t.Context(), fsm.Renewal{Node: "node2", Epoch: 1, Seq: 7}); err != nil {
		t.Errorf("the lease is not renewed: %v", err)
	}
}

// oneNode is a cluster of one.
func oneNode(t *testing.T) *cluster.Server {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := cluster.Config{DataDir: t.TempDir(), Listener: l, Listen: l.Addr().String(), Advertise: l.Addr().String(),
		Version: "test", Logger: hclog.NewNullLogger(), OnFatal: func(f cluster.Fatal) { t.Errorf("the node ends: %v", f) }}
	key := fsm.KeyCreate{Name: "admin", Hash: strings.Repeat("ab", 32), Role: api.RoleAdmin}
	if _, err := cluster.Init(config, cluster.InitOptions{Name: "node1", Region: "here", Key: key}); err != nil {
		t.Fatal(err)
	}
	server, err := cluster.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := server.Shutdown(ctx); err != nil {
			t.Errorf("shut down: %v", err)
		}
	})
	ready, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := server.WaitReady(ready); err != nil {
		t.Fatal(err)
	}
	return server
}
