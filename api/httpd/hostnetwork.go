package httpd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// HostNetworks asks nodes about their networks.
type HostNetworks interface {
	Status(ctx context.Context, node string) (*api.HostNetworkStatus, error)
	// Preview changes nothing on the host. The node remembers that this diff was shown, and may then apply it.
	Preview(ctx context.Context, network *api.HostNetwork) (*api.HostNetworkPlan, error)
}

func (s *Server) registerHostNetworks() error {
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindHostNetwork, Scope: authz.ScopeCluster}
	}
	steer := func(command fsm.Command[fsm.HostNetworkChange], summary string) error {
		_, verb, _ := strings.Cut(command.Op(), ".")
		return handle(s, route{method: http.MethodPost, path: "/v1/host_networks/{name}/" + verb, right: right(authz.Update), change: true,
			bytes: VerbBytesMax, answer: api.HostNetwork{}, summary: summary, about: "Also needs the permission to execute host_command."},
			func(x *exchange, in *namedInput) error { return x.steerHostNetwork(in, command) })
	}
	return errors.Join(
		steer(fsm.RetryHostNetwork, "Apply a host's network configuration again"),
		steer(fsm.ConfirmHostNetwork, "Keep a network change that waits for confirmation"),
		handle(s, route{method: http.MethodGet, path: "/v1/host_networks/{name}/status", right: right(authz.Read),
			answer: api.HostNetworkStatus{}, summary: "Show a node's current interfaces and network backend",
			about: "The node needs no host_network."},
			func(x *exchange, in *nodeInput) error {
				if s.cfg.HostNetworks == nil {
					return api.Errorf(api.CodeNotFound, "this node cannot inspect hosts")
				}
				return x.answerOfNode(in.Name, func() (any, error) { return s.cfg.HostNetworks.Status(x.ctx(), in.Name) })
			}))
}

func (x *exchange) steerHostNetwork(in *namedInput, command fsm.Command[fsm.HostNetworkChange]) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	res, own := x.s.resources[api.KindHostNetwork], x.decision
	if err := x.mayUse(res, orEmpty(fsm.HostNetworks.JSON(view, in.Name))); err != nil {
		return err
	}
	x.decision = own
	return x.change(in.Plan, command.Entry(fsm.HostNetworkChange{Node: in.Name}), func(out fsm.Outcome) error {
		return x.stored(http.StatusOK, res, in.Name, out)
	})
}

// explainHostNetworks adds the diff of each host's files to a plan. It fails if a node would refuse the change.
func (x *exchange) explainHostNetworks(plan *api.Plan, after *fsm.View) error {
	for _, c := range plan.Changes {
		node, ok := api.HostNetworkNode(c.Key)
		if c.Kind != api.KindHostRollout || !ok {
			continue
		}
		warn := func(format string, args ...any) {
			plan.Notes = append(plan.Notes, api.PlanWarning+api.KindHostNetwork+" "+node+": "+fmt.Sprintf(format, args...))
		}
		if len(c.After) == 0 {
			warn("the host keeps its network configuration")
		} else if err := x.previewHostNetwork(plan, after, fsm.HostNetworks.Get(after, node), warn); err != nil {
			return api.AsError(err).On(api.KindHostNetwork, node)
		}
	}
	plan.Changes = slices.DeleteFunc(plan.Changes, func(c api.Change) bool { // a version repeats the host_network
		_, ok := api.HostNetworkNode(c.Key)
		return ok && c.Kind == api.KindConfigVersion
	})
	return nil
}

func (x *exchange) previewHostNetwork(plan *api.Plan, after *fsm.View, n *api.HostNetwork, warn func(string, ...any)) error {
	if x.barred != nil || x.s.cfg.HostNetworks == nil { // a host's files are shown only to those who may change them
		return nil
	}
	preview, err := x.s.cfg.HostNetworks.Preview(x.ctx(), n)
	if api.CodeOf(err) == api.CodeInvalid {
		return err
	} else if err != nil {
		warn("the node did not check this change, and will refuse it if it edits files that debvisor did not write: %v", err)
		preview = &api.HostNetworkPlan{Node: n.Name}
	}
	for i := range fsm.Instances.By(after, "owner", n.Name) {
		if vm := fsm.VMs.Get(after, i.VM); i.Guard == api.HALease && vm != nil && vm.On() && (err != nil || len(preview.Restarts) > 0) {
			preview.LeasedVMs++
		}
	}
	if preview.LeasedVMs > 0 {
		warn(`a cut link freezes the VMs with ha = "lease" (%d on this node), and they may fail over; drain it first: debvisor node drain %s`,
			preview.LeasedVMs, n.Name)
	}
	if within := api.TimeSpan(n.Content().Watch); fsm.IsOnlyVoter(after, n.Name) {
		warn("the change reverts after %s unless you confirm it: debvisor host-network confirm %s", within, n.Name)
	} else {
		warn("the change reverts after %s unless the node reaches the cluster", within)
	}
	plan.HostNetworks = append(plan.HostNetworks, *preview)
	return nil
}

func (s *story) presentHostNetwork(node string) string {
	text := "host_network " + node
	switch state := fsm.HostNetworkState(s.view, node); {
	case state == nil:
		return text + " is not applied"
	case state.State == api.HostFailed:
		return text + " failed" + reasonText(state.Reason)
	default:
		return text + " is " + state.State + reasonText(state.Reason) + reasonText(strings.Join(state.Drift, "; "))
	}
}
