package inventory

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// unusedVolume is a volume that is neither a disk nor a standby.
type unusedVolume struct {
	*api.Volume
	item   *api.TrashItem  // nil: it is not in the trash
	former *api.FormerCopy // nil: it does not wait to be saved after a promotion
}

var origins = map[string]string{
	api.SetAsideRestore:   "replaced by a restore",
	api.SetAsideStandby:   "former standby",
	api.SetAsidePromotion: "left behind by a promotion",
	api.SetAsideAdoption:  "replaced by an adopted volume",
	api.SetAsideUnknown:   "adopted from its pool",
	api.SetAsideRecovery:  "replaced by a recovery",
}

func (in *Inventory) indexVolumes(tenant string) map[string][]unusedVolume {
	var unused []unusedVolume
	users := map[string]string{} // IDs of VMs, by the lineage of their disks
	for v := range fsm.Volumes.Prefix(in.view, tenant+"/") {
		key := api.Key(tenant, v.Name)
		vms := slices.Collect(fsm.VMs.By(in.view, "volume", key))
		switch {
		case len(vms) > 0:
			users[lineage(v)] = vms[0].ID
		case v.StandbyOf == "" && len(slices.Collect(fsm.Standbys.By(in.view, "volume", key))) == 0:
			unused = append(unused, unusedVolume{Volume: v})
		}
	}
	for item := range fsm.Trash.Prefix(in.view, tenant+"/") {
		if item.Volume != nil {
			unused = append(unused, unusedVolume{Volume: item.Volume, item: item})
		}
	}
	for f := range fsm.FormerCopies.All(in.view) {
		for _, d := range f.Disks {
			if v := fsm.StandbyVolumeOf(in.view, d); v != nil && v.Tenant == tenant {
				unused = append(unused, unusedVolume{Volume: v, former: f})
			}
		}
	}
	byVM := map[string][]unusedVolume{}
	for _, u := range unused {
		if in.Replica(u.ID) != nil {
			id := cmp.Or(users[lineage(u.Volume)], in.record(u).VMID)
			byVM[id] = append(byVM[id], u)
		}
	}
	return byVM
}

// record says what is known about the past of a volume. Without an origin, its time is only the latest possible one.
func (in *Inventory) record(u unusedVolume) api.VolumeSetAside {
	if f := u.former; f != nil {
		at := slices.IndexFunc(f.Disks, func(d api.StandbyDisk) bool { return d.Volume == u.ID })
		return api.VolumeSetAside{VMID: f.Definition.VM.ID, VM: f.Definition.VM.Name, Disk: f.Disks[at].Holds,
			Origin: api.SetAsidePromotion, Time: f.Time}
	}
	if u.SetAside != nil {
		return *u.SetAside
	}
	if u.item == nil {
		return api.VolumeSetAside{Time: u.ModifiedAt}
	}
	record := api.VolumeSetAside{VMID: u.OwnerVM, Time: u.item.CreatedAt}
	if with := fsm.Trash.Get(in.view, api.Key(u.Tenant, u.item.With)); with != nil {
		record.VM = with.Of
		for _, d := range with.VM.Disks {
			if d.Volume == u.Name {
				record.Disk = d.Name
			}
		}
	}
	return record
}

func (in *Inventory) unusedVolumes(vm *api.VM) (copies []*Copy) {
	for _, u := range in.index(vm.Tenant).volumes[vm.ID] {
		record := in.record(u)
		c := newCopy(api.CopyVolume, u.Name, api.KindVolume, &u.Meta)
		c.Origin = cmp.Or(origins[record.Origin], "not attached")
		if u.item != nil {
			c = newCopy(api.CopyTrash, u.item.Name, api.KindTrash, &u.item.Meta)
			c.Origin = cmp.Or(origins[record.Origin], "deleted")
		}
		if u.item != nil && !fsm.TrashInUse(in.view, u.item) {
			c.Expires = u.item.Expires
		}
		in.addVolume(c, u.Volume, record.Disk)
		if record.Time.IsZero() || in.unfilled(u.Volume) {
			c.setState(api.CopyIncomplete, "it is not known to hold one instant")
		}
		c.Time = record.Time
		if record.Origin == api.SetAsideAdoption {
			c.Time = in.replacedAt(vm, u.Volume, record)
		}
		if record.Origin == api.SetAsideRecovery || record.Origin == api.SetAsidePromotion {
			c.LastContact = in.lastContact(c)
		}
		c.Unrecorded = record.Origin == "" && u.item == nil
		c.Reserved = u.former != nil
		continued := record.Origin == api.SetAsideStandby || record.Origin == api.SetAsideAdoption || c.Reserved && !u.former.Diverged
		c.Diverged = !continued && len(vm.Disks) > 0
		if record.Origin == api.SetAsideRecovery && c.Diverged {
			c.Descent = api.DescentLeftBehind
		}
		copies = append(copies, c)
	}
	return copies
}

// replacedAt dates a volume that a restored cluster still knew. The VM went on writing to it until a copy took its place, which
// only the forks of its successor record.
func (in *Inventory) replacedAt(vm *api.VM, v *api.Volume, record api.VolumeSetAside) time.Time {
	for _, fork := range in.descentOf(vm, nil).Forks(lineage(v), record.Disk) {
		inPlace := fork.Cause == api.ForkRollback || fork.Cause == api.ForkStorage
		if inPlace || slices.ContainsFunc(v.Forks, fork.Equal) {
			continue
		}
		if fork.Time.After(record.Time) {
			return fork.Time
		}
		break
	}
	return record.Time
}
