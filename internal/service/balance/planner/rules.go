package planner

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const (
	label       = "balance" // of a VM: off excludes it, and on accepts that its NAT connections break
	restTime    = day       // of a VM after an automatic migration, also a failed one
	returnAfter = 7 * day   // before a VM returns to the node that it left
)

// pause says why the cluster must not be balanced now.
func pause(view *fsm.View, readings map[string]Reading) (service.BalanceReport, bool) {
	if fsm.Settings(view).Balance != api.BalanceAuto {
		return summary("is off"), true
	}
	if work := Disruption(view); work != "" {
		return summary("is paused during %s", work), true
	}
	for _, name := range Nodes(view) {
		stats := readings[name].Node
		live := fsm.Nodes.Get(view, name).Lease == api.NodeLive
		if !live || stats == nil || stats.CPUs <= 0 || stats.MemoryBytes <= 0 {
			report := summary("is paused, because node %s has no recent metrics", name)
			report.Unmeasured = name
			return report, true
		}
	}
	return service.BalanceReport{}, false
}

// Disruption names work that moves or stops VMs; empty: there is none.
func Disruption(view *fsm.View) string {
	if fsm.ActiveClusterShutdown(view) != nil {
		return "a cluster shutdown"
	}
	if fsm.FailoverOff(view) != "" {
		return "maintenance with failover disabled"
	}
	names := map[string]string{
		api.TaskMigrate:   "a migration",
		api.TaskDrain:     "a drain",
		api.TaskBalance:   "a manual rebalance",
		api.TaskUpdate:    "a host update",
		api.TaskDrill:     "a failover drill",
		api.TaskFenceTest: "a watchdog test",
	}
	for _, state := range []string{api.TaskPending, api.TaskRunning} {
		for t := range fsm.Tasks.By(view, "state", state) {
			if name := names[t.Verb]; name != "" {
				return name
			}
		}
	}
	return ""
}

// whyStays says why a VM must not move to any node; empty: it may.
func whyStays(view *fsm.View, vm *api.VM, i *api.Instance, now time.Time) string {
	nat := func(n *api.Network) bool { return n.Driver == api.NetworkNAT }
	nodeOnly := func(n *api.Network) bool { return n.Local() && !n.SpansCluster() }
	switch {
	case vm.Labels[label] == api.Off:
		return "label balance=off"
	case vm.Standby != nil || len(fsm.LocalVolumes(view, vm)) > 0:
		return "local disks"
	case vm.Placement.Strategy == api.StrategyPack || i.Dedicated != nil:
		return noTarget
	case usesNetwork(view, vm, nodeOnly):
		return "network that does not span the cluster"
	case usesNetwork(view, vm, nat) && vm.Labels[label] != api.On:
		return "NAT network without the label balance=on"
	case i.Balanced != nil && now.Sub(i.Balanced.At) < restTime:
		return "already tried within a day"
	case !vm.On() || i.State != api.InstanceRunning || fsm.IsTestVM(view, vm) || hasTask(view, i):
		return "busy or not running"
	case len(fsm.MigrationObstacles(view, vm)) > 0:
		return "cannot migrate live"
	}
	return ""
}

// avoids reports whether a VM must not move to a node that placement accepts.
func avoids(view *fsm.View, vm *api.VM, i *api.Instance, target string, now time.Time) bool {
	if last := i.Balanced; last != nil && last.From == target && now.Sub(last.At) < returnAfter {
		return true
	}
	return usesNetwork(view, vm, func(n *api.Network) bool {
		if n.Local() {
			return false
		}
		bridge, _ := fsm.Nodes.Get(view, target).Network.Bridge(n.Bridge)
		current, _ := fsm.Nodes.Get(view, i.Owner).Network.Bridge(n.Bridge)
		return len(bridge.Uplinks) == 0 || len(current.Uplinks) == 0
	})
}

func usesNetwork(view *fsm.View, vm *api.VM, matches func(*api.Network) bool) bool {
	return slices.ContainsFunc(vm.NICs, func(nic api.NIC) bool {
		n := fsm.Networks.Get(view, api.Key(vm.Tenant, nic.Network))
		return n != nil && matches(n)
	})
}

// hasTask finds work that a migration would interrupt, e.g. a backup.
func hasTask(view *fsm.View, i *api.Instance) bool {
	for t := range fsm.Tasks.By(view, "object", api.KindVM+"/"+i.VM) {
		if !t.Ended() {
			return true
		}
	}
	return false
}

// survivors returns the keys of the VMs with HA or a standby that would find a node after the loss of their own.
func survivors(view *fsm.View, cluster Placement) map[string]bool {
	keys := map[string]bool{}
	for n := range fsm.Nodes.All(view) {
		for _, confirmed := range []bool{false, true} {
			for _, fate := range cluster.FatesWithout(n.Name, confirmed) {
				fromStandby := fate.Loss != nil
				if fate.Survives && (!confirmed || fromStandby) {
					keys[fate.VM] = true
				}
			}
		}
	}
	return keys
}

// promotable returns the keys of the VMs that the node of their standby could run, even if the standby is behind.
func promotable(view *fsm.View, cluster Placement) map[string]bool {
	keys := map[string]bool{}
	for s := range fsm.LocalStandbys.All(view) {
		i := fsm.Instances.Get(view, s.Name)
		if i == nil {
			continue
		}
		vm := fsm.VMs.Get(view, i.VM)
		if vm != nil && cluster.StandbyObstacle(vm, i.Owner, s.Node) == "" {
			keys[i.VM] = true
		}
	}
	return keys
}

// keepsFailovers reports whether every VM could still fail over after a move.
func keepsFailovers(view *fsm.View, cluster Placement, c candidate) bool {
	for _, protected := range []func(*fsm.View, Placement) map[string]bool{survivors, promotable} {
		before := protected(view, cluster)
		cluster.Place(c.vm, c.to.name)
		after := protected(view, cluster)
		cluster.Place(c.vm, c.from.name)
		for key := range before {
			if !after[key] {
				return false
			}
		}
	}
	return true
}
