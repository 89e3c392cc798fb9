package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

func hasLostLocks(i *api.Instance) bool { return i.LocksLost && i.Executing() }

// judgeLocks has a condition only for a VM that is known to have lost its locks.
func judgeLocks(r *service.Report, vm *api.VM, i *api.Instance) {
	if !hasLostLocks(i) {
		return
	}
	c := r.Check(&vm.Meta, api.EventVMLocksLost)
	if !r.Reachable(i.Owner) {
		c.Unreported(i.Owner)
		return
	}
	c.Fail("vm %s cannot use its disks, because the NFS server has dropped the locks of node %s", i.VM, i.Owner)
	adviseNewLocks(c, vm)
}

// adviseNewLocks advises force, because a guest cannot shut down without its disks.
func adviseNewLocks(c *service.Condition, vm *api.VM) {
	c.Manually("Only a restart takes new locks. As after a power loss, the guest keeps all data that it has flushed.")
	c.Repair(cmdline.New("vm restart %s --force", vm.Name).LosingWrites())
}
