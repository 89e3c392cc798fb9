package ha

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes warns of the obstacles to a failover that a plan introduces, unless one of its risks says the same.
func planNotes(_ service.Caller, plan *service.Plan) error {
	warnOfResets(plan)
	for _, c := range plan.Changes {
		vm := fsm.VMs.Get(plan.After, c.Key)
		if c.Kind != api.KindVM || vm == nil {
			continue
		}
		var known, warnings []string
		for before := range fsm.VMs.By(plan.Before, "id_of", vm.ID) {
			if mode(before) == mode(vm) {
				known = obstacles(plan.Before, before)
			} else if text := delay(plan.After, vm); text != "" {
				warnings = append(warnings, text)
			}
		}
		for _, text := range obstacles(plan.After, vm) {
			if !slices.Contains(known, text) {
				warnings = append(warnings, text)
			}
		}
		for _, text := range warnings {
			if !slices.ContainsFunc(plan.Risks, func(r api.Risk) bool { return r.Key == c.Key && strings.HasSuffix(r.Text, text) }) {
				warn(plan, c.Key, "vm "+vm.Name+" "+text)
			}
		}
	}
	return nil
}

// warn also lists a risk, because a VM that is not running yet has no condition that could.
func warn(plan *service.Plan, key, text string) {
	plan.Add(plannote.Warning(api.EventHANotReady, "%s", text).On(api.KindVM, key))
	listed := func(r api.Risk) bool { return r.Key == key && r.Condition == api.EventHANotReady }
	if len(plan.Risks) < api.RisksMax && !slices.ContainsFunc(plan.Risks, listed) {
		plan.Risks = append(plan.Risks, api.Risk{Kind: api.KindVM, Key: key, Condition: api.EventHANotReady, Text: text})
	}
}

func mode(vm *api.VM) string { return cmp.Or(vm.HA, api.HANone) }

func command(vm *api.VM, verb string) string {
	text := "debvisor vm " + verb + " " + vm.Name
	if vm.Tenant != api.DefaultTenant {
		text += " --tenant " + vm.Tenant
	}
	return text
}

// delay says when a changed HA mode takes effect; empty: it needs no further step.
func delay(view *fsm.View, vm *api.VM) string {
	i := fsm.Instances.Get(view, vm.ID)
	if i == nil || i.Owner == "" || cmp.Or(i.Guard, api.HANone) == mode(vm) {
		return ""
	}
	text := "gets ha = " + mode(vm) + " only "
	ofLease := i.Guard == api.HALease || vm.HA == api.HALease
	switch {
	case ofLease && view.ClusterVersion() < fsm.VersionGuardAtStart:
		return text + "at its next migration; from cluster version 3, a restart is enough: " + command(vm, "migrate")
	case !vm.On() || i.State == api.InstanceStopped:
		return ""
	}
	return text + "at its next restart or migration; a reboot inside the guest is not enough: " + command(vm, "restart")
}

// obstacles lists what keeps a VM with HA from failing over whole. Free capacity is left to the condition ha_not_ready.
func obstacles(view *fsm.View, vm *api.VM) (texts []string) {
	if mode(vm) == api.HANone {
		return nil
	}
	const cannot = "cannot fail over: "
	for _, d := range vm.Disks {
		if pool := poolOf(view, vm, d); pool != nil && !pool.SeenByAll() && vm.Standby == nil {
			texts = append(texts, cannot+"its disk "+d.Name+" is in the local pool "+pool.Name+
				"; use a shared pool (debvisor volume move), or add a standby: "+command(vm, "set")+" --standby-rpo 1m")
		}
	}
	if vm.Placement.Node != "" {
		texts = append(texts, cannot+"placement.node ties it to "+vm.Placement.Node)
	}
	if why := nodeObstacle(view, vm); why != "" {
		texts = append(texts, cannot+why)
	}
	if state := api.Reword(vm.HostState()); state != "" && view.ClusterVersion() < fsm.VersionFirmware {
		texts = append(texts, "would fail over without "+state+" until cluster version 3 is active: debvisor upgrade activate")
	}
	return texts
}

func poolOf(view *fsm.View, vm *api.VM, d api.Disk) *api.Pool {
	volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
	if volume == nil {
		return nil
	}
	return fsm.Pools.Get(view, volume.Pool)
}

// nodeObstacle checks the fencing of the VM's node, or of all its possible nodes if it has none yet.
func nodeObstacle(view *fsm.View, vm *api.VM) string {
	var hosts []*api.Node
	for n := range fsm.Nodes.All(view) {
		if !n.Witness && api.MatchLabels(n.Labels, vm.Placement.Nodes) {
			hosts = append(hosts, n)
		}
	}
	if len(hosts) < 2 {
		return "no second node can run it"
	}
	if fsm.Nodes.Len(view) < 3 {
		return "two nodes lose quorum when one fails; join a third node or a witness"
	}
	if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Owner != "" {
		hosts = []*api.Node{fsm.Nodes.Get(view, i.Owner)}
	}
	fenced := func(n *api.Node) bool { return n != nil && fsm.GuardOn(view, n, vm) != "" }
	switch {
	case slices.ContainsFunc(hosts, fenced):
		return ""
	case vm.HA == api.HALease:
		return "its node has no watchdog fencing; see: debvisor node list -o wide"
	}
	return "ha = storage needs at least one disk, and all disks in pools that can fence its node"
}
