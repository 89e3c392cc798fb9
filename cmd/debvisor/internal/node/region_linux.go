package node

import (
	"context"
	"encoding/json"
	"net"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/peering"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/cluster/region"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/fsm"
)

const (
	regionAPI          = "api"           // the service whose stream is HTTP
	tunnelRegionHealth = "region-health" // argument: name of a region
)

func (n *node) openRegions() {
	n.regions = region.New(region.Config{Cluster: n.server, Tunnels: n.tunnels, Logger: n.logger.Named("region")})
	n.regions.Handle(regionAPI, false, n.servePeerAPI)
	n.regionSync = region.NewSync(n.regions, imageStore{n}, n.checkCopy)
}

func (n *node) servePeerAPI(_ context.Context, from region.Peer, _ json.RawMessage) (any, func(context.Context, net.Conn), error) {
	return nil, func(ctx context.Context, conn net.Conn) { n.api.ServePeer(ctx, from.Region, conn, n.server.IsLeader) }, nil
}

// checkCopy is a region.CheckFunc. The link is there before the API is.
func (n *node) checkCopy(ctx context.Context, peer *api.Region, kind string, object []byte) (fsm.Entry, error) {
	return n.api.CheckCopy(ctx, peer, kind, object)
}

func (n *node) regionService() service {
	return service{leader: control.Service{Run: func(ctx context.Context, _ control.Leader) error {
		var group sync.WaitGroup
		group.Go(func() { n.regions.Probe(ctx) })
		group.Go(func() { n.regionSync.Run(ctx) })
		group.Wait()
		return nil
	}}}
}

// peers implements httpd.Regions.
type peers struct {
	*region.Link
	n *node
}

// DialAPI implements httpd.Regions.
func (p peers) DialAPI(ctx context.Context, name string) (net.Conn, error) {
	return p.Dial(ctx, name, regionAPI, nil)
}

// Health implements httpd.Regions. It asks the leader, which knows what was copied.
func (p peers) Health(ctx context.Context, r *api.Region) (h peering.RegionHealth, err error) {
	leader, known := p.n.server.Leader()
	if !known || leader.ID == p.n.server.Self().ID {
		return p.n.regionHealth(ctx, r), nil
	}
	err = p.n.tunnels.Ask(ctx, leader.Name, tunnelRegionHealth, r.Name, region.MessageBytesMax, &h)
	return h, err
}

func (n *node) regionHealth(ctx context.Context, r *api.Region) peering.RegionHealth {
	h := n.regions.Health(ctx, r)
	n.regionSync.Describe(&h)
	return h
}

func (n *node) serveRegionHealth(_ context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var name string
	err := json.Unmarshal(argument, &name)
	r := fsm.Regions.Get(n.server.State().Read(), name)
	if err != nil || r == nil {
		return nil, api.Invalid("argument", "is not a valid region name")
	}
	return func(ctx context.Context, conn net.Conn) { _ = tunnel.WriteJSONLine(conn, n.regionHealth(ctx, r)) }, nil
}
