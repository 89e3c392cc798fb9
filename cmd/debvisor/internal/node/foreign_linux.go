package node

import (
	"context"
	"encoding/json"
	"net"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const foreignAnswerBytes = 16 << 20 // of one node, encoded

// foreign is the machine's view of guests that others made, and what adopts
// them; nil: it has none.
func (m *machine) foreign() (plugins.Foreign, plugins.Adopter) {
	hypervisor := m.hypervisor
	if s, ok := hypervisor.(shared); ok {
		hypervisor = s.Hypervisor
	}
	f, _ := hypervisor.(plugins.Foreign)
	adopter, _ := hypervisor.(plugins.Adopter)
	return f, adopter
}

// ForeignDomains asks this node, or another one through a tunnel.
func (n *node) ForeignDomains(ctx context.Context, name string) (api.ForeignDomains, error) {
	if name == n.server.Self().Name {
		return n.agent.ForeignDomains(ctx)
	}
	var out api.ForeignDomains
	err := n.tunnels.Ask(ctx, name, tunnelForeign, struct{}{}, foreignAnswerBytes, &out)
	return out, err
}

// serveForeign is the tunnel service that lists this machine's for another node.
func (n *node) serveForeign(ctx context.Context, _ string, _ json.RawMessage) (func(context.Context, net.Conn), error) {
	out, err := n.agent.ForeignDomains(ctx)
	if err != nil {
		return nil, err
	}
	return n.reply(out), nil
}

// adoptionAnswer is the answer of a node that was asked for an adoption: an
// error with all its reasons does not fit the line that opens a tunnel.
type adoptionAnswer struct {
	Adoption api.Adoption `json:"adoption"`
	Error    *api.Error   `json:"error,omitzero"`
}

// Adoption asks the node that has the domain, through a tunnel where it is
// another one.
func (n *node) Adoption(ctx context.Context, args api.AdoptArgs) (api.Adoption, error) {
	if args.Node == n.server.Self().Name {
		return n.agent.Adoption(ctx, args)
	}
	var out adoptionAnswer
	if err := n.tunnels.Ask(ctx, args.Node, tunnelAdoption, args, foreignAnswerBytes, &out); err != nil {
		return api.Adoption{}, err
	}
	if out.Error != nil {
		return out.Adoption, out.Error
	}
	return out.Adoption, nil
}

// serveAdoption is the tunnel service that answers it.
func (n *node) serveAdoption(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var args api.AdoptArgs
	if err := json.Unmarshal(argument, &args); err != nil {
		return nil, api.Invalid("argument", "cannot be parsed: %v", err)
	}
	if err := args.Validate(); err != nil {
		return nil, err
	}
	var answer adoptionAnswer
	found, err := n.agent.Adoption(ctx, args)
	if answer.Adoption = found; err != nil {
		answer = adoptionAnswer{Error: api.AsError(err)}
	}
	return n.reply(answer), nil
}
