package forward

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// entrance names the address and ports of a forward.
func entrance(f *api.Forward) string {
	return cmp.Or(service.FirstOf(f.Ports), "all traffic") + " at " + cmp.Or(f.Address, "every node")
}

func describe(f *api.Forward, path Path) string {
	if path.Node == "" {
		return fmt.Sprintf("forward %s is inactive: %s", keyOf(f), path.Reason)
	}
	var addresses []string
	for _, target := range path.Targets {
		addresses = append(addresses, target.Addr().String())
	}
	return fmt.Sprintf("forward %s maps %s to vm %s (%s) on %s", keyOf(f), entrance(f), f.VM, strings.Join(addresses, ", "), path.Node)
}

func summary(s *service.Story, key string) string {
	f := fsm.Forwards.Get(s.View, key)
	path := PathOf(s.Caller, s.View, f)
	if path.Node != "" && !s.Caller.Sees(api.KindVM, api.Key(f.Tenant, f.VM)) {
		return fmt.Sprintf("forward %s maps %s to vm %s", key, entrance(f), f.VM)
	}
	return describe(f, path) + service.WarningText(s.Caller, s.View, api.KindForward, f)
}

func planNotes(c service.Caller, plan *service.Plan) error {
	for _, change := range plan.Changes {
		if change.Kind == api.KindForward {
			noteExposure(c, plan, change.Key)
			noteUnreachable(c, plan, change.Key)
		}
	}
	return nil
}

func noteExposure(c service.Caller, plan *service.Plan, key string) {
	f := fsm.Forwards.Get(plan.After, key)
	if f == nil || f.VM == "" {
		return
	}
	if was := fsm.Forwards.Get(plan.Before, key); was != nil {
		renamed := was.VM != "" && was.VM != f.VM && was.VMID == f.VMID
		if renamed || !c.Sees(api.KindForward, key) {
			return
		}
	}
	plan.Add(plannote.Info("forward_exposure", "forward %s opens vm %s to %s: %s", key, f.VM,
		cmp.Or(service.FirstOf(f.From), "all clients"), entrance(f)).On(api.KindForward, key))
}

// noteUnreachable warns that a change does not close a forward yet. The rules of a node outlive its agent.
func noteUnreachable(c service.Caller, plan *service.Plan, key string) {
	was := fsm.Forwards.Get(plan.Before, key)
	if was == nil || !c.Sees(api.KindForward, key) {
		return
	}
	i := cmp.Or(fsm.Instances.Get(plan.Before, was.VMID), &api.Instance{})
	if node := fsm.Nodes.Get(plan.Before, i.Owner); node != nil && (node.Lost || node.Lease != api.NodeLive) {
		plan.Add(plannote.Warning("forward_stale", "node %s is unreachable, and may keep serving forward %s as before until it returns",
			node.Name, key).On(api.KindForward, key))
	}
}
