package copies

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// standbyGrace is how long a VM that was just restored or edited may wait for its standby.
const standbyGrace = time.Minute

func inventoryOf(r *service.Report) *inventory.Inventory { return inventory.New(r.View, r.Now) }

func isBackup(c *inventory.Copy) bool { return c.Kind == api.CopyBackup && !c.Diverged }

// judgeVMs reports backups that would be lost together with their VM. A VM without any has the conditions of backups.
func judgeVMs(r *service.Report) {
	if fsm.Backups.Len(r.View) == 0 {
		return
	}
	for vm := range r.VMs() {
		if len(r.Hosts[fsm.DiskNode(r.View, vm)].LocalStores) == 0 || inventory.FailedOver(r.View, vm) {
			continue
		}
		copies := service.Shared(r, inventoryOf).Of(vm)
		if !slices.ContainsFunc(copies, isBackup) {
			continue
		}
		host := onlyHost(r.Evidence, copies)
		if host != "" && host != fsm.DiskNode(r.View, vm) { // its own disks are lost, or are still being restored
			continue
		}
		c := r.Check(&vm.Meta, api.EventCopiesOnOneHost)
		c.Reveals = api.KindBackup
		switch {
		case host != "" && vm.Standby != nil && r.Now.Sub(vm.ModifiedAt) < standbyGrace && !r.Alerting(c):
			c.Unknown("vm %s has no copy outside node %s until its standby is created", keyOf(vm), host)
			c.Waiting = true
		case host != "":
			c.Fail("vm %s and all of its backups are on node %s", keyOf(vm), host)
			c.Manually("Choose a store that is not on node %s, also for the VM's backup policy.", host)
			c.Do("backup create %s --store STORE", vm.Name)
		default:
			c.OK("vm %s has a copy that would survive the loss of its node", keyOf(vm))
		}
	}
}

// OnlyHost names the node that has a VM's disks, and its other copies in a store; empty: there is no such node.
func OnlyHost(e *service.Evidence, known *inventory.Inventory, vm *api.VM) string {
	if len(e.Hosts[fsm.DiskNode(e.View, vm)].LocalStores) == 0 {
		return ""
	}
	return onlyHost(e, known.Of(vm))
}

// onlyHost names the node whose loss would destroy all lasting copies; empty: there is no such node.
func onlyHost(e *service.Evidence, copies []*inventory.Copy) (host string) {
	for _, c := range copies {
		if !c.MayExist() || c.Diverged || c.Kind == api.CopyTrash {
			continue
		}
		onShare := c.Kind == api.CopyBackup && e.StoreHost(e.View, c.Stored.Store) == ""
		if c.Node == "" || onShare || host != "" && c.Node != host {
			return ""
		}
		host = c.Node
	}
	return host
}

// judgeVolumes reports only losses. A volume that nobody reads gives no evidence that it is intact.
// The loss of a standby's volume is the condition standby_failing of its VM.
func judgeVolumes(r *service.Report) {
	for stored := range fsm.Replicas.All(r.View) {
		v := fsm.Volumes.Get(r.View, stored.Of)
		if stored.Kind != api.KindVolume || v == nil || v.ID != stored.OfID || v.StandbyOf != "" || stored.Delete || stored.From != "" {
			continue
		}
		if v.SetAside != nil {
			judgeSetAside(r, v, stored)
		} else if stored.State != api.ReplicaReady || !r.Reachable(stored.Node) || fsm.PoolProblem(r.View, stored) != "" {
			judgeLoss(r, v, stored)
		}
	}
}

func judgeLoss(r *service.Report, v *api.Volume, stored *api.Replica) {
	users := slices.Collect(fsm.VMs.By(r.View, "volume", stored.Of))
	if len(users) > 0 && inventory.FailedOver(r.View, users[0]) {
		return
	}
	if stored.State == api.ReplicaLost {
		c := r.Check(&v.Meta, api.EventVolumeLost).Fail("volume %s is lost: %s", stored.Of, stored.Reason).At(stored.ModifiedAt).
			See("volume delete %s --plan", v.Name)
		c.Manually("Bring its storage back. Only if that is impossible and no copy exists, delete the volume or its VM.")
		for _, vm := range users {
			Advise(r, c.Inspect(cmdline.New("vm copies %s", vm.Name).For(vm)), vm)
		}
		if len(users) == 0 {
			adviseRestore(r, c, v)
		}
		return
	}
	if pool, node := inventory.LockedPool(r.View, v); pool != "" && r.Reachable(node) {
		return // the condition of its pool says how to unlock it
	}
	for _, vm := range users {
		if problem := fsm.PoolProblem(r.View, stored); problem != "" && r.Reachable(stored.Node) && !inventory.NeedsRecovery(r.View, vm) {
			r.Check(&v.Meta, api.EventVolumeLost).Inspect(cmdline.New("vm recover %s --plan", vm.Name).For(vm)).
				Unknown("volume %s is in use, but its pool is unavailable: %s", stored.Of, problem)
		}
		if vm.On() || !inventory.NeedsRecovery(r.View, vm) || awaitsItsNode(r, vm) { // a VM that is on has the condition vm_down
			continue
		}
		for _, d := range service.Shared(r, inventoryOf).LostDisks(vm) {
			if d.Parts[0].Volume != v.ID {
				continue
			}
			if d.State == api.CopyIncomplete {
				judgeRestore(r, vm, v, d.Reason)
				continue
			}
			c := r.Check(&v.Meta, api.EventVolumeLost).Fail("volume %s cannot be read: %s", stored.Of, d.Reason)
			c.Manually("Bring its node or storage back.")
			if r.Down(stored.Node) {
				c.Because(api.KindNode, stored.Node)
			}
			Advise(r, c, vm)
		}
	}
}

// adviseRestore leads from a lost volume that no VM uses to a backup that holds it.
func adviseRestore(r *service.Report, c *service.Condition, v *api.Volume) {
	b, disk := fsm.NewestBackupOfVolume(r.View, v)
	if b == nil {
		return
	}
	manual := "Bring its storage back. If that is impossible, restore its data of " + service.TimeText(b.Time) +
		" to a new volume, and then delete the lost one."
	restore := cmdline.New("backup restore %s --disk %s", b.Name, disk).In(b.Tenant)
	c.Instead(service.Advice{Manual: manual, Command: restore, Names: service.RefOf(api.KindBackup, &b.Meta)})
}

// judgeRestore reports a volume that its node has failed to fill. The node keeps trying, so nothing is lost while the backup is good.
func judgeRestore(r *service.Report, vm *api.VM, v *api.Volume, reason string) {
	c := r.Check(&v.Meta, api.EventVolumeLost).Inspect(cmdline.New("vm recover %s --plan", vm.Name).For(vm))
	row := fsm.VolumeRestores.Get(r.View, v.ID)
	waits := cmp.Or(fsm.Backups.Get(r.View, row.Backup), &api.Backup{}).Good()
	if row.Remote != nil { // the state does not know whether that point is damaged
		waits = cmp.Or(fsm.Regions.Get(r.View, row.Remote.Region), &api.Region{}).State == api.RegionUnreachable
	}
	if waits {
		c.Unknown("volume %s waits for its restore: %s", c.Key(), reason)
		c.Manually("Fix that error, and the restore continues. If you cannot, recover the VM from another copy.")
		return
	}
	c.Fail("volume %s cannot be restored: %s", c.Key(), reason).Manually("Repair the copy, or recover the VM from another one.")
	Advise(r, c, vm)
}

// judgeBackups reports, for each VM, the newest backup with writes that were left behind.
func judgeBackups(r *service.Report) {
	for _, backups := range fsm.BackupsLeftBehind(r.View) {
		b := backups[0]
		others := ""
		if len(backups) > 1 {
			others = fmt.Sprintf(" (the newest of %d such backups)", len(backups))
		}
		r.Check(&b.Meta, api.EventWritesLeftBehind).
			Fail("backup %s has writes that vm %s has continued without%s", api.Key(b.Tenant, b.Name), b.VM, others).
			Manually("To copy what you need, [[run: %s|restore it as a new VM without a network]]. Then keep the backup, or delete it.",
				cmdline.New("backup restore %s --name NEW --no-network", b.Name).In(b.Tenant)).
			Do("backup keep %s", b.Name)
	}
}

// awaitsItsNode reports whether a VM's disks are on a node that is being updated, or that was shut down and has not been given up.
func awaitsItsNode(r *service.Report, vm *api.VM) bool {
	node := fsm.DiskNode(r.View, vm)
	s := fsm.LocalStandbys.Get(r.View, vm.ID)
	return fsm.LostWithHost(r.View, vm) && fsm.Nodes.Get(r.View, node) != nil &&
		(fsm.RebootExpected(r.View, node, r.Now) || s != nil && s.ShutDown != nil)
}

// judgeSetAside reports a lost disk that has come back after its VM was recovered from an older copy.
func judgeSetAside(r *service.Report, v *api.Volume, stored *api.Replica) {
	readable := stored.State == api.ReplicaReady && r.Reachable(stored.Node) && fsm.PoolProblem(r.View, stored) == ""
	if !readable || !leftBehind(r.View, v) {
		return
	}
	vm := &api.VM{Tenant: v.Tenant, Name: cmp.Or(v.SetAside.VM, "VM")}
	for renamed := range fsm.VMs.By(r.View, fsm.IndexObjectID, v.SetAside.VMID) {
		vm = renamed
	}
	r.Check(&v.Meta, api.EventWritesLeftBehind).
		Fail("volume %s has returned with writes that its VM was recovered without", stored.Of).
		Manually("Attach the volume to copy what you need, and only then delete it. To continue from it instead, stop the VM and then "+
			"run: %s", cmdline.New("vm recover %s --from volume/%s --all-disks", vm.Name, v.Name).For(vm)).
		See("vm copies --unowned")
}

// leftBehind reports whether a set-aside volume is a lost disk, or a standby that a recovery had to pass over.
func leftBehind(view *fsm.View, v *api.Volume) bool {
	aside := v.SetAside
	for vm := range fsm.VMs.By(view, fsm.IndexObjectID, aside.VMID) {
		if aside.Origin == api.SetAsideStandby {
			return fsm.NewDescent(view, vm, nil).At(v.RestoredFrom, aside.Disk, aside.Time) == api.DescentLeftBehind
		}
	}
	return aside.Origin == api.SetAsideRecovery
}

// mayStillRun reports whether a node was lost, or has lost its vote in a cluster that was recovered without its majority.
func mayStillRun(view *fsm.View, node *api.Node) bool {
	if node.Lost || node.Voter || node.Lease != api.NodeFenced {
		return node.Lost
	}
	for survivor := range fsm.Nodes.All(view) {
		if survivor.Recovered != "" {
			return true
		}
	}
	return false
}

// adviseNode tells how to give up a lost node on which VMs wait.
func adviseNode(view *fsm.View, c *service.Condition) {
	node := fsm.Nodes.Get(view, c.Name)
	if c.Code != api.EventNodeDown || node == nil || !mayStillRun(view, node) || !c.HasDefaultNext() {
		return
	}
	for range fsm.Instances.By(view, "owner", node.Name) {
		c.Manually("Start the agent of node %s. If its host is off, power it on. "+
			"Confirm that it is off only if it cannot return, and you have made sure that it is powered off.", node.Name)
		c.Repair(cmdline.New("node confirm-off %s", node.Name).LosingWrites())
		return
	}
}

// Advise gives a failing condition the next step for a VM that has lost a disk, and has a copy of it. It leaves other conditions alone.
func Advise(r *service.Report, c *service.Condition, vm *api.VM) {
	if r.Status.Leader == "" || !inventory.NeedsRecovery(r.View, vm) && unfencedNode(r.View, vm) == "" || awaitsItsNode(r, vm) {
		return
	}
	if len(inventory.StoresToAttach(r.View)) > 0 {
		AdviseRecovery(r.View, c, vm) // such a store may have backups, and the command says how to list them
		return
	}
	known := service.Shared(r, inventoryOf)
	for _, d := range known.LostDisks(vm) {
		holds := func(one *inventory.Copy) bool {
			return one.Independent() && one.MayExist() && one.Part(d.Name()) != nil
		}
		if slices.ContainsFunc(known.Of(vm), holds) {
			AdviseRecovery(r.View, c, vm)
		}
	}
}

// AdviseRecovery advises going back to a copy, as the second choice.
func AdviseRecovery(view *fsm.View, c *service.Condition, vm *api.VM) {
	if node := unfencedNode(view, vm); node != "" {
		c.Instead(service.Advice{Names: service.Ref{Kind: api.KindNode, Key: node},
			Manual: "If the VM's node can be brought back, do that instead of a recovery, because a copy lacks the newest writes. " +
				"Otherwise make sure that the node is powered off, which a recovery needs.",
			Command: cmdline.New("node confirm-off %s", node).LosingWrites()})
		return
	}
	c.Manually("If the VM's node or storage can be brought back, do that instead of a recovery, because a copy lacks the newest writes. " +
		"Otherwise accept that loss. If only you can choose between its copies, the command lists them first.")
	c.Repair(cmdline.New("vm recover %s", vm.Name).For(vm).LosingWrites())
}
