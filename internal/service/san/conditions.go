package san

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// lockTimeMax is far longer than an LVM command takes on working storage.
const lockTimeMax = time.Minute

const frozen = "no volume can be created, extended or deleted, and VMs with snapshots may pause"

func judgePools(r *service.Report) {
	for group := range fsm.SANGroups.All(r.View) {
		pool := fsm.Pools.Get(r.View, group.Name)
		c := r.Check(&pool.Meta, api.EventPoolLocked)
		lock := group.Lock
		awaited := fsm.SANAwaited(r.View, group)
		switch {
		case group.Rewound != 0 && fsm.PendingRestore(r.View) != nil:
			c.Fail("pool %s is locked, because a host from before the cluster was restored may still use it", pool.Name).See("health")
			c.Manually("Join the former hosts to the restored cluster. Power off those that cannot return, before you confirm the restore.")
		case len(awaited) > 0:
			c.Fail("pool %s is locked until node %s has reported which volumes it uses", pool.Name, awaited[0])
			adviseOn(r, c, awaited[0])
		case pool.SAN.Maintenance:
			c.Fail("pool %s is in maintenance: %s", pool.Name, frozen)
			c.Manually("Wait until your own LVM commands have ended.").
				Repair(cmdline.New("pool set %s --maintenance=false", pool.Name).LosingWrites())
		case lock.Node != "" && (isLost(r, lock.Node) || r.Now.Sub(lock.Since) > lockTimeMax):
			c.Fail("node %s has held the lock of pool %s since %s: %s", lock.Node, pool.Name, service.TimeText(lock.Since), frozen)
			adviseOn(r, c, lock.Node)
		default:
			judgeHolds(r, c)
		}
	}
}

func judgeHolds(r *service.Report, c *service.Condition) {
	for hold := range fsm.SANHolds.Prefix(r.View, c.Name+"/") {
		if isLost(r, hold.Node) && isInTheWay(r.View, hold) {
			c.Fail("a volume of pool %s cannot be deleted or used elsewhere, because it may still be active on node %s", c.Name, hold.Node)
			adviseOn(r, c, hold.Node)
			return
		}
	}
	c.OK("no node blocks pool %s", c.Name)
}

// isInTheWay reports whether a hold delays the removal of its volume, or a VM on another node.
func isInTheWay(view *fsm.View, hold *api.SANHold) bool {
	for stored := range fsm.Replicas.By(view, "of_id", hold.Volume) {
		if stored.Delete || stored.Pool != hold.Pool {
			return true
		}
		for vm := range fsm.VMs.By(view, "volume", stored.Of) {
			if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Owner != hold.Node && !hold.Passive {
				return true
			}
		}
	}
	return false
}

// isLost is false for a node that answers slowly but renews its lease, which nobody must be advised to confirm as off.
func isLost(r *service.Report, node string) bool {
	n := fsm.Nodes.Get(r.View, node)
	return n == nil || n.Lease != api.NodeLive || r.Down(node) && !n.Unmanaged() && fsm.FailoverOff(r.View) != ""
}

func adviseOn(r *service.Report, c *service.Condition, node string) {
	if r.Unmanaged(node) {
		c.Manually("Start the agent of node %s, which is unmanaged.", node).See("health node/%s", node)
		return
	}
	if lost := fsm.Nodes.Get(r.View, node); service.LostWhileOn(lost) {
		c.StartLostAgent(lost).See("health node/%s", node)
		return
	}
	if !isLost(r, node) {
		c.Manually("Restore the paths of node %s to the SAN, so that its LVM command can end. If it does not, reboot that node.", node)
		c.See("node show %s", node)
		return
	}
	c.Manually("Start the agent of node %s. If its host is off, power it on. "+
		"Confirm that it is off only if it cannot return, and you have made sure that it is powered off.", node)
	c.Repair(cmdline.New("node confirm-off %s", node).LosingWrites())
}
