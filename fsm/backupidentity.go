package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// A VM that is restored while its former self is in the trash gets a new ID. Its disks connect the backups of both IDs.

// VMOfBackup is the VM that a backup was taken of, also after a rename or a restore that gave it a new ID; nil: it is gone.
func VMOfBackup(r Reader, b *api.Backup) *api.VM {
	usable := func(vm *api.VM) bool { return vm != nil && vm.Tenant == b.Tenant && !IsTestVM(r, vm) }
	if vm := first(VMs.By(r, "id_of", b.VMID)); usable(vm) {
		return vm
	}
	for _, disk := range IdentifyingDisks(r, b) {
		volumes := slices.Collect(Volumes.By(r, "restored_from", disk.Lineage))
		volumes = slices.AppendSeq(volumes, Volumes.By(r, "id_of", disk.Lineage))
		for _, v := range volumes {
			if vm := disk.userOf(r, v); usable(vm) && mayContinue(r, v, b) {
				return vm
			}
		}
	}
	return nil
}

// DiskIdentity is equal for backups of the same VM under different IDs.
type DiskIdentity struct {
	Lineage string // ID of the first volume that held the disk
	VM      string // for a separate volume, which other VMs can use too: the name of its VM
}

// IdentifyingDisks lists the VM's own disks in a backup, or the separate ones if it has none.
func IdentifyingDisks(r Reader, b *api.Backup) []DiskIdentity {
	def := BackupDefinitions.Get(r, b.Definition)
	if def == nil {
		return nil
	}
	var own, separate []DiskIdentity
	for _, d := range b.Disks {
		switch v := declaredVolume(def, d, d.Pool); {
		case v.RestoredFrom == "":
		case v.OwnerVM != "":
			own = append(own, DiskIdentity{Lineage: v.RestoredFrom})
		default:
			separate = append(separate, DiskIdentity{Lineage: v.RestoredFrom, VM: b.VM})
		}
	}
	if len(own) > 0 {
		return own
	}
	return separate
}

func (d DiskIdentity) userOf(r Reader, v *api.Volume) *api.VM {
	if d.VM == "" {
		return first(VMs.By(r, "id_of", v.OwnerVM))
	}
	vm := VMs.Get(r, api.Key(v.Tenant, d.VM))
	if !hasVolume(vm, v.Name) {
		return nil
	}
	return vm
}

// mayContinue reports whether a volume can have been restored from a backup, or is lost and may have been replaced since.
// An intact volume that is older than the backup existed beside the backup's, so it belongs to another VM.
func mayContinue(r Reader, v *api.Volume, b *api.Backup) bool {
	return b.Created < v.Created || b.Time.Before(v.CreatedAt) || volumeUnreachable(r, v)
}

// LastVMName is the last known name of the deleted VM of a backup.
func LastVMName(r Reader, b *api.Backup) string {
	if item := TrashOf(r, api.KindVM, b.Tenant, b.VMID); item != nil {
		return item.Of
	}
	return BackupsOf(r, b.Tenant, b.VMID)[0].VM
}
