package vm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// redirectedDisk finds the first disk of a VM whose writes went to another file; nil: there is none.
func redirectedDisk(view *fsm.View, vm *api.VM) (disk string, _ *api.Redirect) {
	for _, d := range vm.Disks {
		if redirect := fsm.VolumeRedirect(view, fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))); redirect != nil {
			return d.Name, redirect
		}
	}
	return "", nil
}

// judgeDisks has conditions only for a VM whose disks were changed outside debvisor.
func judgeDisks(r *service.Report, vm *api.VM, i *api.Instance) {
	if disk, redirect := redirectedDisk(r.View, vm); redirect != nil {
		c := r.Check(&vm.Meta, api.EventVMWritesRedirected)
		c.Fail("vm %s cannot be backed up or started, because the writes to its disk %s were redirected to %s on node %s%s",
			i.VM, disk, redirect.File, redirect.Node, service.ReasonText(redirect.Error))
		adviseRedirect(c, vm, i, disk, redirect)
		return
	}
	drift := slices.IndexFunc(i.Drift, func(text string) bool { return strings.HasPrefix(text, "disks: ") })
	if disk, stored := fsm.ResizedDisk(r.View, vm); stored != nil {
		c := r.Check(&vm.Meta, api.EventVMDisksDrifted)
		c.Fail("disk %s of vm %s was resized outside debvisor from %s to %s", disk, i.VM, api.FormatSize(stored.SizeBytes),
			api.FormatSize(stored.FoundBytes))
		if stored.FoundBytes < stored.SizeBytes {
			c.Manually("Data at the end of the disk was cut off. Restore a backup if the guest had used that part.")
		}
		mib := (max(stored.FoundBytes, stored.SizeBytes+1) + api.MiB - 1) / api.MiB // only a larger size resizes the file
		c.Do("vm disk resize %s %s --size %dMiB", vm.Name, disk, mib)
	} else if drift >= 0 && i.Executing() {
		c := r.Check(&vm.Meta, api.EventVMDisksDrifted)
		c.Fail("the disks of vm %s were changed outside debvisor: %s", i.VM, strings.TrimPrefix(i.Drift[drift], "disks: "))
		c.Manually("Backups have only the configured disks. Undo the change on node %s, e.g. with virsh detach-disk, or choose a time "+
			"at which the guest may reboot with its configured disks.", i.Owner)
		c.Repair(cmdline.New("vm restart %s", vm.Name).LosingWrites())
	}
}

// adviseRedirect always names the base of a blockcommit. Without it, libvirt commits into the image that linked clones share.
func adviseRedirect(c *service.Condition, vm *api.VM, i *api.Instance, disk string, r *api.Redirect) {
	merge := cmdline.New("vm adopt-disks %s --disk %s", vm.Name, disk).For(vm)
	discard := "To give these writes up instead, add --discard-writes."
	switch {
	case r.Decision != "" && i.Owner == "":
		c.Manually("The %s begins once the VM has a node.", r.Decision).Repair(cmdline.StartVM(vm.Name))
	case r.Decision != "":
		c.Manually("Wait until node %s has finished the %s.", i.Owner, r.Decision)
	case i.Executing() && r.Overlay && r.Target != "":
		c.Manually("On node %s, merge the overlay while the guest runs, and then remove each entry of virsh snapshot-list with "+
			"virsh snapshot-delete --metadata. To merge it, run: virsh %s", r.Node,
			cmdline.Quote("blockcommit", r.Domain, r.Target, "--base", cmp.Or(r.Base, r.Source), "--active", "--pivot", "--delete"))
	case i.Executing():
		c.Manually("Choose a time at which the guest may be off. Once it is, copy the file into the volume with: %s. %s", merge, discard)
		c.Repair(cmdline.New("vm stop %s", vm.Name).LosingWrites())
	case r.Overlay:
		c.Manually("The command merges the overlay into the volume. %s", discard).Repair(merge)
	default:
		c.Manually("Check the file: the command replaces the volume's content with it. %s", discard).Repair(merge.LosingWrites())
	}
}

// noteRedirects says what a decision loses, and warns of any other change to a VM that could not start.
func noteRedirects(plan *service.Plan) {
	warned := map[string]bool{}
	for _, c := range plan.Changes {
		key := c.Key
		if r := fsm.Replicas.Get(plan.After, key); c.Kind == api.KindReplica && r != nil && r.Redirect != nil && r.Redirect.Decision != "" {
			plan.Add(decisionNote(r.Of, r.Redirect).On(api.KindVolume, r.Of))
		}
		if t := fsm.Tasks.Get(plan.After, key); c.Kind == api.KindTask && t != nil && t.Kind == api.KindVM {
			key = t.Object
		} else if c.Kind != api.KindVM {
			continue
		}
		vm := fsm.VMs.Get(plan.After, key)
		if vm == nil || warned[key] {
			continue
		}
		if disk, r := redirectedDisk(plan.After, vm); r != nil && r.Decision == "" {
			warned[key] = true
			note := plannote.Warning("writes_redirected", "vm %s cannot start, restart or apply changes until the writes to disk %s "+
				"in %s are merged or discarded", vm.Name, disk, r.File).On(api.KindVM, key)
			plan.Add(plannote.Advise(note, "; see: ", cmdline.New("health vm/%s", vm.Name).For(vm)))
		}
	}
}

func decisionNote(volume string, r *api.Redirect) api.Note {
	switch {
	case r.Decision == api.RedirectDiscard:
		return plannote.Warning(plannote.WritesLost, "volume %s loses all writes that only %s has; that file is kept", volume, r.File)
	case r.Overlay:
		return plannote.Info("writes_merged", "%s is merged into volume %s; delete that file afterward", r.File, volume)
	}
	return plannote.Warning(plannote.WritesLost, "volume %s loses its content, which is overwritten with %s", volume, r.File)
}
