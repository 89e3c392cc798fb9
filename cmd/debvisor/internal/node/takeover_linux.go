package node

import (
	"context"
	"encoding/json"
	"net"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/cluster/control/takeover"
	"github.com/debvisor/debvisor/cluster/region"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/ownership"
)

func (n *node) takeoverService() service {
	n.takeover = takeover.New(takeover.Config{State: n.server.State(), Clock: control.SystemClock(), Read: n.server.ReadIndex,
		Call: n.regions.Call,
		Propose: func(ctx context.Context, e fsm.Entry) error {
			e.By = "control"
			_, err := Propose(ctx, n.server, e)
			return err
		}})
	n.regions.Handle(takeover.ServiceLease, true, aboutPlan(func(ctx context.Context, from *api.Region, in ownership.Request) (any, error) {
		return struct{}{}, n.takeover.Grant(ctx, from, in)
	}))
	n.regions.Handle(takeover.ServiceRevoke, false, aboutPlan(func(ctx context.Context, from *api.Region, in ownership.Request) (any, error) {
		return n.takeover.Revoke(ctx, from, in)
	}))
	return service{leader: n.takeover.Leader()}
}

// aboutPlan decodes a request, and holds a host to the plan of its certificate.
func aboutPlan(answer func(context.Context, *api.Region, ownership.Request) (any, error)) region.Handler {
	return func(ctx context.Context, from region.Peer, argument json.RawMessage) (any, func(context.Context, net.Conn), error) {
		var in ownership.Request
		if err := json.Unmarshal(argument, &in); err != nil {
			return nil, nil, api.Invalid("argument", "cannot be parsed: %v", err)
		}
		if from.Plan != "" && from.Plan != in.Plan {
			return nil, nil, api.Errorf(api.CodeForbidden, "the host's certificate is for another recovery plan")
		}
		out, err := answer(ctx, from.Region, in)
		return out, nil, err
	}
}

func (n *node) askRegionLease(ctx context.Context, peer string, in ownership.Request) error {
	return n.regions.ForPlan(in.Plan).Call(ctx, peer, takeover.ServiceLease, in, &struct{}{})
}

// renewLease renews this node's lease. Its success shows that the cluster is running, in case this node leads next.
func (n *node) renewLease(ctx context.Context, r fsm.Renewal) error {
	sent := control.SystemClock().Elapsed()
	err := n.renewals.Renew(ctx, r)
	if err == nil {
		n.takeover.Renewed(sent)
	}
	return err
}
