package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// createFromStandby turns an intact standby into a stopped VM. A refusal changes nothing.
func createFromStandby(tx *Tx, rep *api.Replication, b *api.Backup) (vm *api.VM, notes []string, err *api.Error) {
	note := func(format string, args ...any) { notes = including(notes, fmt.Sprintf(format, args...)) }
	err = tx.attempt(func(tx *Tx) (err *api.Error) {
		vm, err = promoteStandby(tx, rep, b, note)
		return err
	})
	return vm, notes, err
}

func promoteStandby(tx *Tx, rep *api.Replication, b *api.Backup, note func(string, ...any)) (*api.VM, *api.Error) {
	s := editStandby(tx, keyOf(&rep.Meta), b)
	def := BackupDefinitions.Get(tx, b.Definition)
	Standbys.delete(tx, s.Name)
	cancelUpdate(tx, s)
	setAsideFormerCopies(tx, s, b, note)
	declareVolumes(tx, s, true)
	recordFailover(tx, rep, s, b)
	plan := inboundFor(tx, rep, b)
	vm := arriving(tx, &plan, def.VM, s.Former, note)
	if ownBackup(s, b) && VMs.Get(tx, s.VM) != nil {
		vm.Name = fmt.Sprintf("%.24s-%.8s", vm.Name, vm.ID)
		delete(vm.Labels, api.ManagedLabel)
		note("vm %s is now called %s, because another VM has taken its name", b.VM, vm.Name)
	}
	var volumeIDs []string
	for i := range vm.Disks {
		d := &vm.Disks[i]
		v := standbyVolume(tx, s, s.Volumes[d.Name])
		if v.Name != d.Volume && !hasVolume(s.Former, v.Name) {
			note("disk %s of vm %s uses volume %s, because the name %s is taken", d.Name, vm.Name, v.Name, d.Volume)
		}
		describeDisk(d, v, def, s.Former)
		volumeIDs = append(volumeIDs, v.ID)
	}
	volumeIDs = append(volumeIDs, attachAddedDisks(tx, s, &vm, note)...)
	if err := requestHostState(tx, s, b); err != nil {
		return nil, err
	}
	dropStalePin(tx, &vm, note)
	made, err := createArrived(tx, vm, withAddedDisks(*def, s.Added), note)
	if err != nil {
		return nil, err
	}
	restoreSnapshots(tx, &api.TrashItem{Snapshots: s.Snapshots}, made, volumeIDs)
	return made, placeWithState(tx, made, b, s.Node)
}

// setAsideFormerCopies frees the names of arriving volumes from unused copies of them, which a file would attach instead.
func setAsideFormerCopies(tx *Tx, s *api.Standby, b *api.Backup, note func(string, ...any)) {
	for _, d := range b.Disks {
		form := declaredVolume(BackupDefinitions.Get(tx, b.Definition), d, d.Pool)
		old := standbyVolume(tx, s, form.Name)
		if old == nil || old.OwnerVM != "" || lineage(old) != form.RestoredFrom {
			continue
		}
		key := keyOf(&old.Meta)
		if slices.Contains(reservedVolumes(s), key) || first(Standbys.By(tx, "volume", key)) != nil {
			continue
		}
		if !slices.ContainsFunc(slices.Collect(VMs.Prefix(tx, b.Tenant+"/")), func(vm *api.VM) bool { return hasVolume(vm, old.Name) }) {
			kept := keepSeparately(tx, old)
			note("the former copy of volume %s in this region stays as volume %s", old.Name, kept.Name)
		}
	}
}

// describeDisk gives an arriving disk its volume, and keeps the description that a file has for it. That is the one which the
// disk had in this region, if it has been here. Its size may have been changed by a file in the other region.
func describeDisk(d *api.Disk, v *api.Volume, def *api.BackupDefinition, former *api.VM) {
	d.Volume = v.Name
	for _, was := range cmp.Or(former, &api.VM{}).Disks {
		lostOrigin := was.Image+was.Source == "" && d.Image+d.Source != "" // in a failover at cluster version 2
		if was.Volume != v.Name || lostOrigin {
			continue
		}
		d.Pool = was.Pool
		d.Image = was.Image
		d.Source = was.Source
		d.Clone = was.Clone
		d.Snapshot = was.Snapshot
		if v.OwnerVM == "" || def.VM.Labels[api.ManagedLabel] == "" && was.SizeBytes <= v.SizeBytes {
			d.SizeBytes = was.SizeBytes
		}
	}
}

// attachAddedDisks gives a VM the disks that its recovery point lacks, and returns the IDs of their volumes.
func attachAddedDisks(tx *Tx, s *api.Standby, vm *api.VM, note func(string, ...any)) (volumeIDs []string) {
	for _, added := range s.Added {
		v := standbyVolume(tx, s, added.Disk.Volume)
		replica := madeReplica(tx, v)
		with := *vm
		with.Disks = append(slices.Clip(vm.Disks), added.Disk)
		if replica == nil || replica.Node != StandbyNode(tx, s) && !Pools.Get(tx, v.Pool).SeenByAll() || with.Validate() != nil {
			kept := keepSeparately(tx, v)
			note("disk %s of vm %s is not in the recovery point, and stays as volume %s", added.Disk.Name, vm.Name, kept.Name)
			continue
		}
		vm.Disks = with.Disks
		volumeIDs = append(volumeIDs, v.ID)
		note("disk %s of vm %s is not in the recovery point, and keeps its data of %s", added.Disk.Name, vm.Name,
			added.Time.UTC().Format(time.RFC3339))
	}
	return volumeIDs
}

// requestHostState has a node that keeps a copy of a standby's UEFI variables and TPM state hand them to the hypervisor.
func requestHostState(tx *Tx, s *api.Standby, b *api.Backup) *api.Error {
	if !b.HostState || len(b.Disks) == 0 {
		return nil
	}
	node := StandbyNode(tx, s)
	if !nodeIsLive(tx, node) {
		node = StandbyDeputy(tx, s)
	}
	if err := gatherStandby(tx, s, node); err != nil {
		return err
	}
	disk := b.Disks[0].Name
	refill(tx, standbyVolume(tx, s, s.Volumes[disk]), api.VolumeRestore{Backup: s.Backup, Since: s.Backup, Disk: disk, HostState: true})
	return nil
}

// TryEachArrival creates a peer's VMs in a throw-away copy of the state, each on its own, and returns that copy. They are off, and
// have their standby volumes where those exist. refused says, by ID, why a VM could not be created.
func (f *FSM) TryEachArrival(region string, in Arrivals) (view *View, notes []string, refused map[string]string, err *api.Error) {
	note := func(format string, args ...any) { notes = including(notes, fmt.Sprintf(format, args...)) }
	refused = map[string]string{}
	view, err = f.try(func(tx *Tx) *api.Error {
		if err := prepareTrial(tx, region, in); err != nil {
			return err
		}
		for _, vm := range in.VMs {
			plan := in.Plan
			if vm.Backup.Created != 0 && ownBackup(Standbys.Get(tx, vm.Backup.VMID), &vm.Backup) {
				plan.Pools = nil
				plan.Networks = nil
			}
			err := tx.attempt(func(tx *Tx) *api.Error {
				if err := tryVM(tx, &plan, vm, note); err != nil {
					return err
				}
				return checkQuotas(tx)
			})
			if err != nil {
				refused[vm.Definition.VM.ID] = err.OnMissing(api.KindVM, keyOf(&vm.Definition.VM.Meta)).Reworded().Error()
			}
		}
		return nil
	})
	return view, notes, refused, err
}

// BackupArrivals describes stored backups of a plan.
func BackupArrivals(r Reader, rep *api.Replication, backups []*api.Backup) Arrivals {
	in := Arrivals{Plan: inbound(r, rep)}
	for _, b := range backups {
		vm := ReceivedVM{*b, *BackupDefinitions.Get(r, b.Definition)}
		if !b.PowerOn {
			vm.Definition.VM.Power = api.PowerOff
		}
		in.VMs = append(in.VMs, vm)
	}
	return in
}

// cloneEach creates the clones of a test that can be created.
func (a *advance) cloneEach() *api.Error {
	backups, err := a.arrivals()
	if err != nil {
		return err
	}
	node := testNode(a.tx, backups)
	a.rep.Clones = &api.TestClones{Failover: a.run.Name, Created: a.tx.Index}
	for _, b := range backups {
		plan := inboundFor(a.tx, a.rep, b)
		with := *a.rep
		refused := a.tx.attempt(func(tx *Tx) *api.Error {
			with.Clones = new(*a.rep.Clones)
			if err := cloneVMForTest(tx, &with, &plan, b, node, a.note); err != nil {
				return err
			}
			return checkQuotas(tx)
		})
		if refused == nil {
			a.rep.Clones = with.Clones
		} else if err := a.skip(b, refused.Error(), false); err != nil {
			return err
		}
	}
	return nil
}

// cloneSource is the standby volume that the clone of a disk on a node is copied from; nil: the disk comes from the store.
func cloneSource(r Reader, b *api.Backup, disk, node string) *api.Volume {
	s := Standbys.Get(r, b.VMID)
	if partialFailovers(r) && (!StandbyIntact(r, s) || s.Backup != keyOf(&b.Meta)) {
		return nil
	}
	if v := standbyVolume(r, s, s.Volumes[disk]); standbyReplica(r, v).Node == node {
		return v
	}
	return nil
}
