package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// RulesProblem returns why the node could not apply its guests' firewall, NAT and VLAN rules; nil if it could. The rules change in
// one transaction, so all guests then keep their earlier ones, unless only a group was omitted.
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

// omitLargeGroups drops the largest groups until the rest fit, so that one firewall cannot hold up the rules of all guests.
// An omitted group matches no address. The error names them.
func omitLargeGroups(p *plugins.Protection) error {
	bySize := slices.Clone(p.Groups)
	slices.SortStableFunc(bySize, func(a, b plugins.Group) int { return len(a.Addresses) - len(b.Addresses) })
	var omitted []string
	total := 0
	for _, g := range bySize {
		total += len(g.Addresses)
		if total > api.GroupAddressesMax {
			omitted = append(omitted, g.Key)
		}
	}
	if len(omitted) == 0 {
		return nil
	}
	p.Groups = slices.DeleteFunc(bySize, func(g plugins.Group) bool { return slices.Contains(omitted, g.Key) })
	return fmt.Errorf("their groups have more than %d addresses, so these match none: %s", api.GroupAddressesMax, strings.Join(omitted, ", "))
}
