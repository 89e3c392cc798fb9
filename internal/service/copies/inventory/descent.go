package inventory

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// judge gives a copy and its parts their descent. Its source may have set Descent, if it knows better than an instant can tell, or
// Diverged, if it has doubts that only a recorded fork settles.
func judge(c *Copy, descent *fsm.Descent) {
	known := c.Descent
	for i := range c.Parts {
		part := &c.Parts[i]
		switch {
		case known != "":
			part.Descent = known
		case c.Kind == api.CopyBackup:
			part.Descent = descent.OfDisk(c.Stored, *c.Stored.Disk(part.Name))
		case c.snapshot != nil:
			part.Descent = descent.OfSnapshot(c.snapshot)
		case c.Undated || c.Unrecorded || c.Kind == api.CopyUnknown:
			part.Descent = api.DescentUnknown
		default:
			part.Descent = descent.At(part.lineage, part.Disk, c.Time)
		}
		if c.Diverged {
			part.Descent = api.JointDescent(part.Descent, api.DescentUnknown)
		}
		part.Diverged = c.Diverged || api.Abandoned(part.Descent)
		c.Descent = api.JointDescent(c.Descent, part.Descent)
	}
	c.Diverged = c.Diverged || api.Abandoned(c.Descent)
}

// followUnfinishedRestore marks the data that a user has discarded with a restore which never completed. Keep rules still protect
// that data, because the restore may fail, but a recovery must not choose it unasked.
func (in *Inventory) followUnfinishedRestore(c *Copy, vm *api.VM) {
	for _, d := range vm.Disks {
		v := in.volumeOf(vm, d)
		part := c.Part(d.Name)
		if part == nil || c.Time.IsZero() || !in.unfilled(v) || api.DescentAt(v.Forks, c.Time) != api.DescentDiscarded {
			continue
		}
		part.Descent = api.DescentDiscarded
		part.Diverged = true
		c.Descent = api.JointDescent(c.Descent, part.Descent)
		c.Diverged = true
	}
}

func (in *Inventory) descentOf(vm *api.VM, backups []*Copy) *fsm.Descent {
	var rows []*api.Backup
	for _, c := range backups {
		rows = append(rows, c.Stored)
	}
	return fsm.NewDescent(in.view, vm, rows)
}

// borrowed lists the backups of other VMs from which a lost disk descends. They expire with those VMs, so a healthy disk
// does not count on them.
func (in *Inventory) borrowed(vm *api.VM, own []*Copy) (copies []*Copy) {
	for _, lost := range in.LostDisks(vm) {
		b, disk := fsm.NewestBackupOfVolume(in.view, in.volumeByID(vm.Tenant, lost.Parts[0].Volume))
		same := func(c *Copy) bool { return c.Stored == b }
		if b == nil || slices.ContainsFunc(own, same) {
			continue
		}
		if !slices.ContainsFunc(copies, same) {
			c := in.backupCopy(b)
			c.Parts = nil
			c.Origin = "of vm " + b.VM
			c.Descent = api.DescentAncestor
			c.Borrowed = true
			copies = append(copies, c)
		}
		c := copies[slices.IndexFunc(copies, same)]
		c.Parts = append(c.Parts, Part{Name: disk, lineage: lost.Parts[0].lineage})
	}
	return copies
}

// Found notes what a region has answered about its recovery point of a VM. Of then lists that point.
func (in *Inventory) Found(vm *api.VM, point api.RegionPoint) {
	in.points[[2]string{vm.ID, point.Region}] = &point
}

func (in *Inventory) describePoint(c *Copy, vm *api.VM) {
	c.Time = c.Remote.Content.Time
	for _, d := range c.Remote.Content.Disks {
		part := Part{Name: d.Name, lineage: d.VolumeID}
		if v := in.volumeByID(vm.Tenant, d.VolumeID); v != nil {
			part.lineage = lineage(v)
		}
		c.Parts = append(c.Parts, part)
	}
}
