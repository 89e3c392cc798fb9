package daemon

import (
	"context"
	"encoding/json"
	"net"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control/replication"
	"github.com/debvisor/debvisor/cluster/region"
	"github.com/debvisor/debvisor/plugins/backupstore"
)

type stream = func(context.Context, net.Conn)

func servePeers(regions *region.Link, s *replication.Service) {
	regions.Handle(replication.ServiceClaims, false, answerPeer(s.Exchange))
	regions.Handle(replication.ServiceExpect, false, answerPeer(s.Expect))
	regions.Handle(replication.ServiceAccept, false, answerPeer(s.Accept))
	regions.Handle(replication.ServiceFit, false, answerPeer(s.Fit))
	regions.Handle(replication.ServiceReady, false, answerPeer(s.Ready))
	regions.Handle(replication.ServiceCheck, false, answerPeer(s.CheckStandby))
	regions.Handle(replication.ServiceKeys, true, func(ctx context.Context, from region.Peer, _ json.RawMessage) (any, stream, error) {
		keys, err := s.Keys(ctx, from.Region, from.Plan)
		return keys, nil, err
	})
	regions.Handle(replication.ServiceStore, true, func(ctx context.Context, from region.Peer, _ json.RawMessage) (any, stream, error) {
		serve, err := s.Store(ctx, from.Region, from.Plan)
		return nil, serve, err
	})
	regions.Handle(replication.ServiceFindPoint, false, answerPeer(s.FindPoint))
	regions.Handle(replication.ServiceReadKeys, true, func(ctx context.Context, from region.Peer, _ json.RawMessage) (any, stream, error) {
		keys, err := s.ReadKeys(ctx, from.Region, from.Plan)
		return keys, nil, err
	})
	regions.Handle(replication.ServiceReadStore, true, func(ctx context.Context, from region.Peer, _ json.RawMessage) (any, stream, error) {
		serve, err := s.ReadStore(ctx, from.Region, from.Plan)
		return nil, serve, err
	})
}

func answerPeer[In, Out any](answer func(context.Context, *api.Region, In) (Out, error)) region.Handler {
	return func(ctx context.Context, from region.Peer, argument json.RawMessage) (any, stream, error) {
		var in In
		if err := json.Unmarshal(argument, &in); err != nil {
			return nil, nil, api.Invalid("argument", "cannot be parsed: %v", err)
		}
		if err := replication.Storable(&in); err != nil {
			return nil, nil, err
		}
		out, err := answer(ctx, from.Region, in)
		return out, nil, err
	}
}

// PeerStore returns a function that connects to the store in which a target expects a plan's next point.
func PeerStore(regions *region.Link) func(ctx context.Context, target, plan string) (backupstore.Config, error) {
	return peerStore(regions, replication.ServiceKeys, replication.ServiceStore)
}

// ReadPeerStore is PeerStore for reading the points of a plan at any time.
func ReadPeerStore(regions *region.Link) func(ctx context.Context, target, plan string) (backupstore.Config, error) {
	return peerStore(regions, replication.ServiceReadKeys, replication.ServiceReadStore)
}

func peerStore(regions *region.Link, keysService, storeService string) func(context.Context, string, string) (backupstore.Config, error) {
	return func(ctx context.Context, target, plan string) (backupstore.Config, error) {
		var k replication.StoreKeys
		caller := regions.ForPlan(plan)
		if err := caller.Call(ctx, target, keysService, nil, &k); err != nil {
			return backupstore.Config{}, err
		}
		if !api.IsUUID(k.StoreID) {
			return backupstore.Config{}, api.Invalid("store_id", "is not a UUID")
		}
		backend := backupstore.Remote(func(ctx context.Context) (net.Conn, error) {
			return caller.Dial(ctx, target, storeService, nil)
		})
		return backupstore.Config{StoreID: k.StoreID, Epoch: k.Epoch, Level: k.Level, Keys: k.Keys, Backend: backend}, nil
	}
}
