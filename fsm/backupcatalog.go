package fsm

import (
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
)

// backupCatalog has what only a pass over all backups can tell. Readers share it until a backup changes.
type backupCatalog struct {
	stores   map[string]*api.StoreBackupStatus // the numbers of ready and damaged backups, and their bytes
	testedAt map[string]time.Time              // the last restore test of each tenant
	vms      map[string][]string               // IDs, by the ID and the lineage of each volume that their backups hold
	forked   map[string]string                 // tenants, by the IDs of VMs whose backups show that writes were left behind
}

// cachedCatalog belongs to one version of the table of backups, which its watch channel identifies.
type cachedCatalog struct {
	version <-chan struct{}
	once    sync.Once
	catalog *backupCatalog
}

func catalogOf(r Reader) *backupCatalog {
	if view, ok := r.(*View); ok {
		return catalogAt(view).of(view)
	}
	return readCatalog(r)
}

// catalogAt reads nothing yet. A plan takes its result along, so that plans share the work too.
func catalogAt(view *View) *cachedCatalog {
	version := Backups.Watch(view)
	cached := view.gen.catalog.Load()
	if cached == nil || cached.version != version {
		cached = &cachedCatalog{version: version}
		view.gen.catalog.Store(cached)
	}
	return cached
}

func (c *cachedCatalog) of(view *View) *backupCatalog {
	c.once.Do(func() { c.catalog = readCatalog(view) })
	return c.catalog
}

func readCatalog(r Reader) *backupCatalog {
	c := &backupCatalog{stores: map[string]*api.StoreBackupStatus{}, testedAt: map[string]time.Time{}, vms: map[string][]string{},
		forked: map[string]string{}}
	previous := &api.Backup{}
	for b := range Backups.All(r) {
		if b.Test != nil {
			c.testedAt[b.Tenant] = laterOf(c.testedAt[b.Tenant], b.Test.Time)
		}
		if b.State != api.BackupReady {
			continue
		}
		c.addToStore(b)
		if b.Diverged {
			c.forked[b.VMID] = b.Tenant
		}
		if b.VMID != previous.VMID || b.Definition != previous.Definition || !slices.Equal(b.Disks, previous.Disks) {
			c.addVolumes(r, b)
		}
		previous = b
	}
	return c
}

func (c *backupCatalog) addToStore(b *api.Backup) {
	sum := c.stores[b.Store]
	if sum == nil {
		sum = &api.StoreBackupStatus{}
		c.stores[b.Store] = sum
	}
	sum.Backups++
	sum.DataBytes += b.DataBytes
	if b.Damage != "" {
		sum.Damaged++
	}
}

func (c *backupCatalog) addVolumes(r Reader, b *api.Backup) {
	add := func(volume string) {
		if volume != "" && !slices.Contains(c.vms[volume], b.VMID) {
			c.vms[volume] = append(c.vms[volume], b.VMID)
		}
	}
	for _, d := range b.Disks {
		add(d.VolumeID)
	}
	if def := BackupDefinitions.Get(r, b.Definition); def != nil {
		for i := range def.Volumes {
			add(lineage(&def.Volumes[i]))
			if leavesBehind(&def.Volumes[i]) {
				c.forked[b.VMID] = b.Tenant
			}
		}
	}
}

// BackupRelatives returns a function that lists the other IDs whose backups share a disk with a VM. Only for the backups of
// those IDs, and of its own, can VMOfBackup return that VM.
func BackupRelatives(r Reader) func(*api.VM) []string {
	catalog := sync.OnceValue(func() *backupCatalog { return catalogOf(r) })
	return func(vm *api.VM) (ids []string) {
		if Backups.Len(r) == 0 {
			return nil
		}
		volumes := slices.Collect(Volumes.By(r, "owner_vm", vm.ID))
		for _, d := range vm.Disks {
			if !slices.ContainsFunc(volumes, func(v *api.Volume) bool { return v != nil && v.Name == d.Volume }) {
				volumes = append(volumes, Volumes.Get(r, api.Key(vm.Tenant, d.Volume)))
			}
		}
		for _, v := range volumes {
			if v != nil {
				ids = append(ids, catalog().vms[v.ID]...)
				ids = append(ids, catalog().vms[v.RestoredFrom]...)
			}
		}
		slices.Sort(ids)
		return slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return id == vm.ID })
	}
}
