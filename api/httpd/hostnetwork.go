package httpd

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/confidential"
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
				return x.answerOfNode(in.Name, func() (any, error) { return x.hostNetworkStatus(in.Name) })
			}))
}

// hostNetworkStatus hides the options of interfaces, which can hold a passphrase, as in the node's host_network.
func (x *exchange) hostNetworkStatus(node string) (*api.HostNetworkStatus, error) {
	status, err := x.s.cfg.HostNetworks.Status(x.ctx(), node)
	if err != nil {
		return nil, err
	}
	conceal := func(i *api.HostInterface) {
		row, _ := json.Marshal(api.HostNetwork{Name: node, Interfaces: []api.HostInterface{*i}}) // objects always encode
		if !x.reveals(api.KindHostNetwork, node, row) {
			i.IfupdownOptions = []string{confidential.NotShown}
		}
	}
	for i := range status.Links {
		conceal(&status.Links[i].HostInterface)
	}
	for i := range status.Managed {
		conceal(&status.Managed[i])
	}
	return status, nil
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
