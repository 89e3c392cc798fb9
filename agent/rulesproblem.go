package agent

import (
	"context"
)

// RulesProblem returns why the node could not apply its guests' firewall, NAT and VLAN rules; nil if it could. The rules change in
// one transaction, so all guests then keep their earlier ones.
func RulesProblem(a *Agent) error {
	a.networks.mu.Lock()
	defer a.networks.mu.Unlock()
	return a.networks.rulesErr
}

func (n *networks) noteRules(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rulesErr = err
}
