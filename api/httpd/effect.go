package httpd

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// effects says when the edits of a plan reach the guests that run.
func effects(before, after *fsm.View, changes []api.Change) []api.PlannedEffect {
	var out []api.PlannedEffect
	for _, c := range changes {
		if c.Kind != api.KindVM || c.Action() != "update" {
			continue
		}
		was, now := fsm.VMs.Get(before, c.Key), fsm.VMs.Get(after, c.Key)
		if was == nil || now == nil || was.ID != now.ID {
			continue
		}
		i := fsm.Instances.Get(before, was.ID)
		if i == nil || i.State != api.InstanceRunning && i.State != api.InstancePaused {
			continue
		}
		if e := (api.PlannedEffect{VM: c.Key}); now.On() {
			if e.Online, e.NextStart = was.EffectOn(now, i.Acceleration == "tcg"); len(e.Online)+len(e.NextStart) > 0 {
				out = append(out, e)
			}
		}
	}
	return out
}

// placements predicts the nodes of the VMs that a plan starts or moves to another hypervisor.
func (x *exchange) placements(after *fsm.View, changes []api.Change) (out []api.PlannedPlacement) {
	var vms []*api.VM
	for _, c := range changes {
		if c.Kind != api.KindVM || len(c.After) == 0 {
			continue
		}
		switch vm := fsm.VMs.Get(after, c.Key); {
		case vm == nil:
		case fsm.Misplaced(after, vm) != "" && x.s.cfg.Moves != nil:
			out = append(out, api.PlannedPlacement{VM: c.Key, Decision: x.s.cfg.Moves(after, vm, api.MigrateArgs{CopyStorage: true})})
		case vm.On():
			vms = append(vms, vm)
		}
	}
	for _, c := range changes {
		i := fsm.Instances.Get(after, c.Key)
		if c.Kind != api.KindInstance || i == nil || i.Recovery == nil {
			continue
		}
		if vm := fsm.VMs.Get(after, i.VM); vm != nil && restartsOnItsDisks(after, vm) && !slices.Contains(vms, vm) {
			vms = append(vms, vm)
		}
	}
	if len(vms) > 0 {
		out = append(out, x.s.cfg.Placements(after, byPriority(vms))...)
	}
	return out
}

// restartsOnItsDisks reports whether a VM that has lost its node needs nothing but another one.
func restartsOnItsDisks(view *fsm.View, vm *api.VM) bool {
	return vm.On() && !fsm.LostWithHost(view, vm)
}

// byPriority orders VMs as the leader places them.
func byPriority(vms []*api.VM) []*api.VM {
	slices.SortFunc(vms, func(a, b *api.VM) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Created, b.Created),
			cmp.Compare(api.Key(a.Tenant, a.Name), api.Key(b.Tenant, b.Name)))
	})
	return vms
}

// forecast implements service.Request. It returns nothing if an entry is refused, because the state has changed.
func forecast(x *exchange, entries []fsm.Entry) map[string]api.Decision {
	state := x.s.cfg.Cluster.State().Copy()
	after := state.Read()
	if len(entries) > 0 {
		var refusal error
		if _, after, refusal = state.Plan(x.stamped(entries)); refusal != nil {
			return nil
		}
	}
	var vms []*api.VM
	for vm := range fsm.VMs.All(after) {
		if restartsOnItsDisks(after, vm) {
			vms = append(vms, vm)
		}
	}
	decisions := map[string]api.Decision{}
	for _, placed := range x.s.cfg.Placements(after, byPriority(vms)) {
		decisions[placed.VM] = placed.Decision
	}
	return decisions
}
