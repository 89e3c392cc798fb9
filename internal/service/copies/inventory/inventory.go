// Package inventory lists the copies of a VM's data. Whatever recovers, moves or deletes data asks it.
//
// It only reads the replicated state, so a copy that it calls reachable can still fail when it is opened. Disks are matched
// by their lineage, which is the ID of the first volume that held them, so copies follow renames, restores and promotions.
package inventory

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Copy is an api.DataCopy with what only the server needs.
type Copy struct {
	api.DataCopy
	Parts []Part
	Owner *api.Meta // its VM, which may have been deleted
	// ObjectKind and Object are what a user must be allowed to read in order to see the copy.
	ObjectKind string
	Object     *api.Meta
	// Stored is the backup, or the standby's point, that a store has of it; nil: it is in no store.
	Stored *api.Backup
	// OnlyStored marks a standby whose volumes cannot be used, but whose store can.
	OnlyStored bool
	// Unrecorded marks a volume whose time is only that of its last change in the state.
	Unrecorded bool
	// Reserved marks former disks that their node has yet to save in its store.
	Reserved bool
	// Undated marks a standby that may be newer than its time, because the cluster was restored.
	Undated bool
	// LastContact is set for a disk whose node had fallen silent before Time, which then is only the last possible write.
	LastContact time.Time
	// Borrowed marks a backup of another VM.
	Borrowed bool
	// Remote is what another region has answered about its point; nil: it was not asked.
	Remote *api.RegionPoint
	// Forks are those of one of the VM's own disks.
	Forks []api.DiskFork

	snapshot *api.Snapshot
}

// Part is one disk in a copy.
type Part struct {
	Disk   string // its name in the VM; empty: the VM no longer has it
	Name   string // its name in the copy
	Volume string // ID of the volume that holds it; empty: it is in a store

	// As in api.DataCopy. They differ between the parts of a copy once a single disk was recovered.
	Descent  string
	Diverged bool

	lineage string
}

// Part finds a disk of the VM in the copy; nil: the copy lacks it.
func (c *Copy) Part(disk string) *Part {
	if at := slices.IndexFunc(c.Parts, func(p Part) bool { return p.Disk == disk }); at >= 0 {
		return &c.Parts[at]
	}
	return nil
}

// Same finds the disk that a part of another copy holds, also if the VM no longer has it; nil: this copy lacks it.
func (c *Copy) Same(other Part) *Part {
	for i, p := range c.Parts {
		if p.lineage == other.lineage || p.Disk != "" && p.Disk == other.Disk {
			return &c.Parts[i]
		}
	}
	return nil
}

// Reachable reports whether the copy is complete, and can be read as far as the cluster knows.
func (c *Copy) Reachable() bool { return c.State == api.CopyReachable }

// MayExist reports whether the copy is complete, and not known to be lost or damaged.
func (c *Copy) MayExist() bool {
	return c.Reachable() || c.State == api.CopyUnreachable || c.OnlyStored
}

// Independent reports whether the copy can outlast the VM's own volumes.
func (c *Copy) Independent() bool { return c.Kind != api.CopyDisk && c.Kind != api.CopySnapshot }

// Name is the part of the ID after the kind.
func (c *Copy) Name() string {
	_, name, _ := strings.Cut(c.ID, "/")
	return name
}

// String names the copy in a sentence.
func (c *Copy) String() string {
	switch c.Kind {
	case api.CopyStandby:
		return "the standby on " + c.Node
	case api.CopyRegion:
		return "the recovery point in region " + c.Name()
	case api.CopyUnknown:
		return "the unknown volume " + c.Name()
	case api.CopyTrash:
		return "the deleted volume " + c.Name()
	}
	return c.Kind + " " + c.Name()
}

// Dated is String with the instant that the copy holds.
func (c *Copy) Dated() string {
	date := c.Time.UTC().Format(time.RFC3339)
	switch {
	case c.Unrecorded || c.Undated && c.Time.IsZero():
		date = "of unknown age"
	case c.Undated:
		date += " or later"
	case !c.LastContact.IsZero():
		date = c.LastContact.UTC().Format(time.RFC3339) + " or later"
	}
	return c.String() + " (" + date + ")"
}

// Shown is the copy as users see it, dated by the last instant that it is known to hold.
func (c *Copy) Shown() api.DataCopy {
	shown := c.DataCopy
	if !c.LastContact.IsZero() {
		shown.Time = c.LastContact
	}
	return shown
}

// Inventory answers for one state. It builds its indexes on first use, so it is for one goroutine.
type Inventory struct {
	view *fsm.View
	now  time.Time

	relatives func(*api.VM) []string
	tenants   map[string]*tenantIndex
	unknown   []api.UnknownVolume            // nil: not read yet
	points    map[[2]string]*api.RegionPoint // by the ID of the VM and the region
}

// tenantIndex has the copies of one tenant that no index of the state leads to. Its keys are IDs of VMs.
type tenantIndex struct {
	volumes map[string][]unusedVolume // the empty key: no VM is known
}

// New returns the inventory of a state, at the cluster's time now.
func New(view *fsm.View, now time.Time) *Inventory {
	return &Inventory{view: view, now: now, relatives: fsm.BackupRelatives(view), tenants: map[string]*tenantIndex{},
		points: map[[2]string]*api.RegionPoint{}}
}

func (in *Inventory) index(tenant string) *tenantIndex {
	if in.tenants[tenant] == nil {
		in.tenants[tenant] = &tenantIndex{volumes: in.indexVolumes(tenant)}
	}
	return in.tenants[tenant]
}

// Of lists every copy of a VM's data: its disks, and then the other copies from the newest to the oldest. A deleted VM is given
// without disks.
func (in *Inventory) Of(vm *api.VM) []*Copy {
	backups := in.backups(vm)
	descent := in.descentOf(vm, backups)
	others := slices.Concat(in.standby(vm), backups, in.borrowed(vm, backups), in.unusedVolumes(vm), in.unknownOf(vm), in.regions(vm),
		in.Snapshots(vm))
	lineages := in.lineages(vm)
	for _, c := range others {
		matchDisks(c, vm, lineages)
		judge(c, descent)
		in.followUnfinishedRestore(c, vm)
		in.complete(c, vm)
	}
	sortNewestFirst(others)
	return append(in.Disks(vm), others...)
}

func sortNewestFirst(copies []*Copy) {
	slices.SortStableFunc(copies, func(a, b *Copy) int {
		if a.Current == b.Current {
			return b.Time.Compare(a.Time)
		}
		if a.Current {
			return -1
		}
		return 1
	})
}

func (in *Inventory) complete(c *Copy, vm *api.VM) {
	c.Tenant = vm.Tenant
	c.VM = vm.Name
	c.Owner = &vm.Meta
	for _, part := range c.Parts {
		if name := cmp.Or(part.Disk, part.Name); name != "" {
			c.Disks = append(c.Disks, name)
		}
	}
	if node := fsm.Nodes.Get(in.view, c.Node); node != nil {
		c.Zone = node.Zone
	}
}

func lineage(v *api.Volume) string { return cmp.Or(v.RestoredFrom, v.ID) }

// lineages has the name of each disk of a VM under its lineage.
func (in *Inventory) lineages(vm *api.VM) map[string]string {
	names := map[string]string{}
	for _, d := range vm.Disks {
		names[lineage(in.volumeOf(vm, d))] = d.Name
	}
	return names
}

// matchDisks pairs the parts of a copy with the VM's disks by lineage, and then by name, as a restore does.
func matchDisks(c *Copy, vm *api.VM, lineages map[string]string) {
	for i, part := range c.Parts {
		c.Parts[i].Disk = lineages[part.lineage]
	}
	for i, part := range c.Parts {
		named := slices.ContainsFunc(vm.Disks, func(d api.Disk) bool { return d.Name == part.Name })
		if part.Disk == "" && named && c.Part(part.Name) == nil {
			c.Parts[i].Disk = part.Name
		}
	}
}

func (in *Inventory) volumeOf(vm *api.VM, d api.Disk) *api.Volume {
	return fsm.Volumes.Get(in.view, api.Key(vm.Tenant, d.Volume))
}

func (in *Inventory) vmByID(tenant, id string) *api.VM {
	for vm := range fsm.VMs.By(in.view, "id_of", id) {
		if vm.Tenant == tenant {
			return vm
		}
	}
	return nil
}

func (in *Inventory) nodeIsLive(name string) bool {
	node := fsm.Nodes.Get(in.view, name)
	return node != nil && node.Lease == api.NodeLive
}
