package app

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// prune deletes the objects that the next version does not declare. It keeps volumes, and whatever other objects still use.
// VMs are deleted before all other changes, so that a new VM can attach their volumes.
func (p *planner) prune() {
	for _, record := range slices.Backward(p.installed.Objects) {
		declared := slices.ContainsFunc(p.next.Objects, func(o api.AppObject) bool { return o.Kind == record.Kind && o.Name == record.Name })
		o := owned(p.view, p.installed, record)
		if declared || o == nil {
			continue
		}
		name := o.Head().Name
		deletion := spec.Difference{Action: spec.Delete, Kind: record.Kind, Key: api.Key(p.tenant, name), Before: o}
		switch {
		case record.Kind == api.KindVM:
			p.discardVM(o.(*api.VM))
			p.differences = slices.Insert(p.differences, 0, deletion)
		case record.Kind == api.KindVolume && p.request.Action == api.AppActionRemove:
			p.note("volume %s is kept with its data; a new installation named %s uses it again", name, p.next.Name)
		case record.Kind == api.KindVolume:
			p.warn("version %s does not use volume %s, which is kept with its data", p.next.Version, name)
		case p.inUse(record.Kind, name):
			p.note("%s %s is kept, because other objects use it", record.Kind, name)
		default:
			if p.request.Action == api.AppActionRemove {
				p.note("a VM in the trash needs %s %s[[; to bring it back: %s]]", record.Kind, name,
					cmdline.New("revert %s/%s --to %d", record.Kind, name, o.Head().Modified).In(p.tenant))
			}
			p.differences = append(p.differences, deletion)
		}
	}
}

func (p *planner) discardVM(vm *api.VM) {
	p.discarded = append(p.discarded, vm.ID)
	if p.request.Action == api.AppActionUpgrade {
		p.shutDown(vm)
	}
	for _, d := range vm.Disks {
		v := volumeOf(p.view, vm, d)
		if v.OwnerVM != vm.ID {
			continue
		}
		p.discarded = append(p.discarded, v.ID)
		if v.Image == "" {
			p.warn("disk %s of vm %s is not a volume of the app, and is deleted with the VM", d.Name, vm.Name)
		}
	}
}

// planned returns an object as the differences leave it; nil if they delete it.
func (p *planner) planned(kind string, o api.Object) api.Object {
	for _, d := range p.differences {
		if d.Kind == kind && d.Key == api.Key(p.tenant, o.Head().Name) {
			return d.After
		}
	}
	return o
}

// inUse reports whether a network or firewall is still needed after the differences.
func (p *planner) inUse(kind, name string) bool {
	uses := func(n api.NIC) bool {
		return kind == api.KindNetwork && n.Network == name || kind == api.KindFirewall && slices.Contains(n.Firewalls, name)
	}
	for stored := range fsm.VMs.By(p.view, kind, api.Key(p.tenant, name)) {
		if vm := as[api.VM](p.planned(api.KindVM, stored)); vm != nil && slices.ContainsFunc(vm.NICs, uses) {
			return true
		}
	}
	refers := func(r api.FirewallRule) bool { return kind == api.KindFirewall && slices.Contains(r.Groups, name) }
	for stored := range fsm.Firewalls.Prefix(p.view, p.tenant+"/") {
		if f := as[api.Firewall](p.planned(api.KindFirewall, stored)); f != nil && f.Name != name && slices.ContainsFunc(f.Rules, refers) {
			return true
		}
	}
	return false
}
