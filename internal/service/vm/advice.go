package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// adviseStart advises a restart of a paused guest only if its pending writes can never succeed.
func adviseStart(c *service.Condition, vm *api.VM, i *api.Instance) {
	switch {
	case i.Owner == "":
		c.Manually("Provide a node that can run the VM: bring its node back, free capacity, or relax its placement rules.")
	case hasLostLocks(i):
		adviseNewLocks(c, vm)
		c.Superseded = true
	case i.DiskLocked:
		c.Manually("Wait: the VM starts by itself once its disk is free. If that takes longer than the storage needs to drop a failed " +
			"host, end the program that has the disk open, e.g. qemu-img or a QEMU that was started by hand.")
	case i.Sleeping:
		c.Repair(cmdline.ResumeVM(vm.Name))
	case i.State == api.InstancePaused:
		c.Manually("If its storage is full or has failed, repair that first.").Repair(cmdline.ResumeVM(vm.Name))
	case i.GivenUp.On(vm, i.Owner):
		c.Manually("Fix what keeps stopping the guest.").Repair(cmdline.StartVM(vm.Name))
	default:
		c.Manually("Fix the cause on node %s, or in the VM's settings. The node keeps trying to start it.", i.Owner)
	}
}

// adviseFailover follows the order of the simulation: fencing, then disks, then capacity.
func adviseFailover(view *fsm.View, c *service.Condition, vm *api.VM, i *api.Instance) {
	switch {
	case fsm.EffectiveGuard(view, i) == "":
		adviseFencing(view, c, vm, i)
	case vm.Standby != nil:
		c.Manually("Make sure that its standby is current, and on a node with room for the VM.").See("standby list %s", vm.Name)
	case fsm.StandbyUnfit(view, vm) == nil:
		c.Repair(cmdline.AddStandby(vm.Name))
	case vm.Placement.Node != "":
		c.Manually("Remove the VM's pin to node %s.", vm.Placement.Node)
	case len(fsm.LocalVolumes(view, vm)) > 0:
		c.Manually("Move all of the VM's volumes to shared pools.")
	default:
		c.Manually("Free capacity on another node, add a node, or relax the VM's placement rules.")
	}
}

func adviseFencing(view *fsm.View, c *service.Condition, vm *api.VM, i *api.Instance) {
	node := fsm.Nodes.Get(view, i.Owner)
	volume := func(key string) *api.Volume { return fsm.Volumes.Get(view, key) }
	switch {
	case vm.HA == api.HALease && node.Guard(vm.HA) == "":
		c.Manually("Give node %s a working watchdog: run debvisor local setup-ha there, or debvisor cluster setup-ha for all hosts.",
			node.Name).See("doctor")
	case vm.HA == api.HALease && view.ClusterVersion() < fsm.VersionGuardAtStart:
		c.Manually("Migrate the VM to another node with a watchdog, which puts it under that node's lease.")
	case vm.HA == api.HAStorage && (node.Guard(vm.HA) == "" || node.UnfencedDisk(vm, volume) != ""):
		c.Manually("Move all of the VM's volumes to a pool that supports fencing, or use ha = lease with a watchdog.")
	default:
		c.Manually("Choose a time at which the guest may reboot.").Repair(cmdline.New("vm restart %s", vm.Name).LosingWrites())
	}
}
