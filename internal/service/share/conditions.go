package share

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/nfsrevoke"
	"github.com/debvisor/debvisor/internal/service"
)

// RemountAdvice repairs an unsafe mount on the node that it names.
const RemountAdvice = "Drain node %s, correct its /etc/fstab or /etc/nfsmount.conf, and mount the pool again. " +
	"NFS needs version 4, the option hard, and locks."

// heartbeatGrace is the time that nodes have to start their heartbeats after a change of the pool.
const heartbeatGrace = time.Minute

func judgeMounts(r *service.Report) {
	for pool := range fsm.Pools.All(r.View) {
		for node := range fsm.Nodes.All(r.View) {
			for _, status := range node.Pools {
				if status.Pool != pool.Name {
					continue
				}
				if status.Mount.FileSystem != "" {
					judgeSafety(r, pool, node)
				}
				if pool.RevokeLocks && status.Reason == "" {
					judgeRevocation(r, pool, node)
				}
			}
		}
	}
}

func judgeSafety(r *service.Report, pool *api.Pool, node *api.Node) {
	c := r.Check(&pool.Meta, api.EventPoolMountUnsafe).With("node", node.Name)
	switch unsafe := node.PoolMount(pool.Name).Unsafe; {
	case !r.Reachable(node.Name):
		c.Unreported(node.Name)
	case unsafe != "":
		c.Fail("pool %s is unsafe on %s: %s", pool.Name, node.Name, unsafe).Manually(RemountAdvice, node.Name)
	default:
		c.OK("pool %s is mounted safely on %s", pool.Name, node.Name)
	}
}

func judgeRevocation(r *service.Report, pool *api.Pool, node *api.Node) {
	c := r.Check(&pool.Meta, api.EventLocksNotRevocable).With("node", node.Name)
	switch obstacle := nfsrevoke.Obstacle(node, pool, false, fsm.Nodes.All(r.View)); {
	case !r.Reachable(node.Name):
		c.Unreported(node.Name)
	case obstacle == "":
		c.OK("a failover from %s would revoke its locks in pool %s", node.Name, pool.Name)
	case !leased(node):
		c.OK("node %s has no watchdog, so no VM fails over from it before it is confirmed off", node.Name)
	case r.Now.Sub(pool.ModifiedAt) < heartbeatGrace && nfsrevoke.Obstacle(node, pool, true, fsm.Nodes.All(r.View)) == "":
		c.Unknown("node %s is starting its heartbeat in pool %s", node.Name, pool.Name)
	default:
		c.Fail("a failover from %s would wait for its locks in pool %s: %s", node.Name, pool.Name, obstacle)
		c.Manually("Correct that on the node or the NFS server. To accept the wait instead, turn off revoke_locks for the pool.")
	}
}

func leased(node *api.Node) bool { return node.Guard(api.HALease) != "" }

// UnsafeDisk describes an unsafe mount of a pool that a VM writes to, and names its node; empty: there is none. Any node of the pool
// counts, because the VM could fail over to it.
func UnsafeDisk(view *fsm.View, vm *api.VM) (problem, node string) {
	for _, d := range vm.Disks {
		volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
		if volume == nil || d.ReadOnly {
			continue
		}
		if pool := fsm.Pools.Get(view, volume.Pool); pool == nil || !pool.Shared {
			continue
		}
		for n := range fsm.Nodes.All(view) {
			if n.PoolMount(volume.Pool).Unsafe != "" {
				return fmt.Sprintf("its disk %s is in pool %s, which node %s has mounted unsafely", d.Name, volume.Pool, n.Name), n.Name
			}
		}
	}
	return "", ""
}
