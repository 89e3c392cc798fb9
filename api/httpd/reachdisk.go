package httpd

import (
	"errors"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// This file is how a right to VMs, or to volumes, opens no disk or image that the
// caller may not see: a guest shows all that it has.

// alsoMay asks for a right beside that of the request, whose own rule stays the reason
// that the journal tells.
func (x *exchange) alsoMay(verb authz.Verb, kind, tenant, name string) error {
	own := x.decision
	err := x.askFresh(func() error { return x.allowed(verb, kind, tenant, name) })
	if err == nil {
		x.decision = own
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound && e.Next == "" { // whether it exists or not
		_ = e.Do("check the name; if it is correct, ask for the permission to %s it", verb)
	}
	return err
}

// replaced is the VM whose place the given one takes, as Apply will find it; nil: there
// is none. A revision that this node has not heard of is waited for, so that nobody is
// spared a question for the sake of what the VM no longer has.
func (x *exchange) replaced(vm *api.VM) (*api.VM, error) {
	if vm.Modified == 0 {
		return nil, nil
	}
	if renamed := x.renamed[api.Key(vm.Tenant, vm.Name)]; renamed != nil && renamed.Modified == vm.Modified {
		return renamed, nil
	}
	view, err := x.hear(vm.Modified)
	if err != nil || vm.Modified > view.Index() { // nobody can have seen it
		return nil, err
	}
	return fsm.VMs.Get(view, api.Key(vm.Tenant, vm.Name)), nil
}

// copied is what a new disk is made of; what is empty is not used.
type copied struct{ image, source, snapshot string }

// mayCopy refuses a new disk that holds what the caller may not read.
func (x *exchange) mayCopy(tenant string, c copied) error {
	for _, from := range []struct{ kind, name string }{{api.KindImage, c.image}, {api.KindVolume, c.source}, {api.KindSnapshot, c.snapshot}} {
		if from.name == "" {
			continue
		}
		if err := x.alsoMay(authz.Read, from.kind, tenant, from.name); err != nil {
			return err
		}
	}
	return nil
}

// mayAttach refuses a VM whose guest would come to disks or images that the caller may
// not see. What the VM has already stays, and what is made for it is its own.
func (x *exchange) mayAttach(before, vm *api.VM) error {
	view := x.s.cfg.Cluster.State().Read()
	for i := range vm.Disks {
		d := &vm.Disks[i]
		switch {
		case d.Volume != "":
			if writes(before, d) {
				continue
			}
			if err := x.alsoMay(x.verb(authz.Update), api.KindVolume, vm.Tenant, d.Volume); err != nil {
				return err
			}
		case !madeFor(view, before, vm.Tenant, vm.Name+"-"+d.Name):
			if err := x.mayCopy(vm.Tenant, notOwn(view, before, d)); err != nil {
				return err
			}
		}
	}
	had := imagesIn(before)
	for _, image := range imagesIn(vm) {
		if slices.Contains(had, image) {
			continue
		}
		if err := x.mayCopy(vm.Tenant, copied{image: image}); err != nil {
			return err
		}
	}
	return nil
}

// writes reports whether the guest of the VM may do with the volume of a disk what
// that disk lets it.
func writes(before *api.VM, d *api.Disk) bool {
	return before != nil && slices.ContainsFunc(before.Disks, func(had api.Disk) bool {
		return had.Volume == d.Volume && (d.ReadOnly || !had.ReadOnly)
	})
}

// madeFor reports whether a volume was made for the VM before: it is not made anew.
func madeFor(view *fsm.View, before *api.VM, tenant, volume string) bool {
	if before == nil {
		return false
	}
	v := fsm.Volumes.Get(view, api.Key(tenant, volume))
	return v != nil && v.OwnerVM == before.ID
}

// notOwn is what a disk is made of, without what the guest of the VM has anyway: its
// disks as they are, and as they were at its own snapshots.
func notOwn(view *fsm.View, before *api.VM, d *api.Disk) copied {
	c := copied{d.Image, d.Source, d.Snapshot}
	if before == nil || !slices.ContainsFunc(before.Disks, func(had api.Disk) bool { return had.Volume == d.Source }) {
		return c
	}
	c.source = ""
	if s := fsm.Snapshots.Get(view, api.Key(before.Tenant, d.Snapshot)); s != nil && s.VMID == before.ID {
		c.snapshot = ""
	}
	return c
}

// imagesIn are the images that the guest of a VM reads besides its disks.
func imagesIn(vm *api.VM) []string {
	if vm == nil {
		return nil
	}
	var out []string
	for _, drive := range vm.CDROMs {
		out = append(out, drive.Image)
	}
	if vm.Boot != nil {
		out = append(out, vm.Boot.Kernel, vm.Boot.Initrd)
	}
	return out
}

// mayRestore refuses to put a VM back to a snapshot at which it had what the caller may
// not give it now. Apply tells whether there are such a VM and snapshot. With withoutGrants, the
// rollback omits the settings of fsm.WithoutGrants instead.
func (x *exchange) mayRestore(name, snapshot string, withoutGrants bool) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	vm, s := fsm.VMs.Get(view, api.Key(x.tenant, name)), fsm.Snapshots.Get(view, api.Key(x.tenant, api.SnapshotName(name, snapshot)))
	if vm == nil || s == nil || s.VMID != vm.ID || s.Definition == nil {
		return nil
	}
	after := fsm.RolledBack(view, vm, s)
	if withoutGrants {
		limited := after
		x.notes = service.LimitGrants(caller{x}, view, vm, &limited, vm.ID)
		sameMAC := func(a, b api.NIC) bool { return a.MAC == b.MAC }
		if !s.Memory || slices.EqualFunc(limited.NICs, after.NICs, sameMAC) { // saved memory brings its MACs back
			after = limited
		}
	}
	if err := x.mayDo(authz.Revert, name, draftOf(&after.Meta)); err != nil {
		return err
	}
	entry, err := fsm.VMs.Put(&after)
	if err != nil {
		return err
	}
	return x.mayReach(&entry)
}

// mayCopyOut refuses an image of a disk that the caller may not read. The VM's own disks
// come with the right to the VM.
func (x *exchange) mayCopyOut(name, disk string) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	vm := fsm.VMs.Get(view, api.Key(x.tenant, name))
	if vm == nil {
		return nil // Apply says so
	}
	d, ok := vm.Disk(disk)
	if !ok || madeFor(view, vm, vm.Tenant, d.Volume) {
		return nil
	}
	return x.mayCopy(vm.Tenant, copied{source: d.Volume})
}
