package app

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func diskNamed(vm *api.VM, name string) *api.Disk {
	if at := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Name == name }); at >= 0 {
		return &vm.Disks[at]
	}
	return nil
}

// position finds the disk of the VM that the installed version declared, or returns -1.
func (u *vmUpgrade) position(former *api.Disk) int {
	if former == nil {
		return -1
	}
	if former.Volume != "" {
		return slices.IndexFunc(u.current.Disks, func(d api.Disk) bool { return d.Volume == former.Volume })
	}
	successor := func(d api.Disk) bool {
		return d.Image != "" && former.Image != "" && generation(former.Name, d.Name) > 0
	}
	if boot := u.current.BootDisk(); boot != nil && former.Name == u.record.Boot && successor(*boot) {
		return slices.IndexFunc(u.current.Disks, func(d api.Disk) bool { return d.Name == boot.Name })
	}
	if at := recordedDisk(u.view, u.current, u.record, former.Name); at >= 0 {
		return at
	}
	return slices.IndexFunc(u.current.Disks, func(d api.Disk) bool { return d.Name == former.Name || successor(d) })
}

// counterpart is the declaration of a disk in the installed version. A publisher may rename the boot disk, or that of a volume.
func (u *vmUpgrade) counterpart(wanted *api.Disk) *api.Disk {
	if former := diskNamed(u.former, wanted.Name); former != nil {
		return former
	}
	if wanted.Volume != "" {
		return wanted
	}
	if d := diskNamed(u.current, wanted.Name); d != nil && slices.Contains(u.record.Unused, lineage(volumeOf(u.view, u.current, *d))) {
		return wanted
	}
	if boot := u.former.BootDisk(); wanted == u.wanted.BootDisk() && boot != nil && diskNamed(u.wanted, boot.Name) == nil {
		return boot
	}
	return nil
}

// mergeDisks keeps the order of the disks, and deletes none but those that it replaces.
func (u *vmUpgrade) mergeDisks(next *api.AppObject) error {
	used := map[int]bool{}
	u.merged.Disks = slices.Clone(u.current.Disks)
	for i, disk := range u.wanted.Disks {
		former := u.counterpart(&u.wanted.Disks[i])
		at := u.position(former)
		switch {
		case at >= 0 && !used[at]:
			merged, err := u.mergeDisk(*former, disk, u.current.Disks[at])
			if err != nil {
				return err
			}
			disk = *merged
			used[at] = true
			u.merged.Disks[at] = disk
		case disk.Volume != "" && diskNamed(u.current, disk.Name) != nil:
			return api.Errorf(api.CodeConflict, "disk %s of vm %s is not the app's volume %s", disk.Name, u.current.Name, disk.Volume).
				Do("rename or detach that disk first")
		default:
			u.need(disk.Image)
			disk.Name = u.freeName(disk, 1)
			u.merged.Disks = append(u.merged.Disks, disk)
		}
		if u.wanted.Disks[i].Volume == "" {
			next.Disks[u.wanted.Disks[i].Name] = disk.Name
		}
	}
	for at, disk := range u.current.Disks {
		if !used[at] {
			u.leave(at, disk, next)
		}
	}
	boot := diskNamed(u.merged, next.Disks[next.Boot])
	if boot != nil && boot != u.merged.BootDisk() && diskNamed(u.current, boot.Name) == nil {
		first := *boot
		u.detach(first.Name)
		u.merged.Disks = slices.Insert(u.merged.Disks, 0, first)
		u.shutDown(u.current)
	}
	return nil
}

func (u *vmUpgrade) detach(name string) {
	u.merged.Disks = slices.DeleteFunc(u.merged.Disks, func(d api.Disk) bool { return d.Name == name })
}

// leave decides about a disk that the next version does not declare.
func (u *vmUpgrade) leave(at int, disk api.Disk, next *api.AppObject) {
	volume := volumeOf(u.view, u.current, disk)
	switch {
	case slices.ContainsFunc(u.former.Disks, func(d api.Disk) bool { return u.position(&d) == at }):
		u.warn("version %s does not declare disk %s of vm %s, which stays attached", u.next.Version, disk.Name, u.current.Name)
		next.Unused = append(next.Unused, lineage(volume))
	case slices.Contains(u.record.Unused, lineage(volume)):
		next.Unused = append(next.Unused, lineage(volume))
	case at == recordedDisk(u.view, u.current, u.record, u.record.Boot):
		// Both root disks may have the same file system ID, so that the guest would mount either.
		u.warn("disk %s of vm %s is deleted, because a restore has brought back an earlier root disk", disk.Name, u.current.Name)
		u.detach(disk.Name)
		u.discard(volume)
	}
}

// discard notes the deletion of a root disk.
func (u *vmUpgrade) discard(volume *api.Volume) {
	u.discarded = append(u.discarded, volume.ID)
	var names []string
	for s := range fsm.Snapshots.Prefix(u.view, api.Key(u.tenant, u.current.Name+".")) {
		if slices.ContainsFunc(s.Disks, func(d api.SnapshotDisk) bool { return d.VolumeID == volume.ID }) {
			names = append(names, s.Name)
		}
	}
	if len(names) > 0 {
		u.warn("these snapshots need the old disk, and work again only if you revert the VM while that is in the trash: %s",
			service.FirstOf(names))
	}
	u.shutDown(u.current)
}

// withContent returns the settings of a disk with the name and the content of another one.
func withContent(settings, content api.Disk) *api.Disk {
	settings.Name = content.Name
	settings.Volume = content.Volume
	settings.Pool = content.Pool
	settings.Image = content.Image
	settings.Source = content.Source
	settings.Clone = content.Clone
	settings.Snapshot = content.Snapshot
	settings.SizeBytes = content.SizeBytes
	return &settings
}

func (u *vmUpgrade) mergeDisk(former, wanted, current api.Disk) (*api.Disk, error) {
	subject := "disk " + current.Name + " of vm " + u.current.Name
	disk, err := merge(u.planner, subject, withContent(former, current), withContent(wanted, current), &current)
	if err != nil {
		return nil, err
	}
	volume := volumeOf(u.view, u.current, current)
	switch {
	case wanted.Volume != former.Volume && wanted.Volume != current.Volume, wanted.Image != "" && former.Image == "":
		return nil, api.Errorf(api.CodeConflict, "the upgrade would swap %s, which holds data, for another volume", subject).
			Do("keep the variables that name its volume, or detach the disk first")
	case wanted.Volume != "":
		return disk, nil
	case !u.outdated(wanted, current, volume):
		if wanted.SizeBytes > max(volume.SizeBytes, former.SizeBytes) {
			disk.SizeBytes = wanted.SizeBytes
		}
		return disk, nil
	}
	disk = withContent(*disk, wanted)
	disk.Name = u.freeName(wanted, generation(wanted.Name, current.Name)+1)
	if wanted.Pool == former.Pool {
		disk.Pool = volume.Pool
	}
	image := cmp.Or(fsm.ImageFor(u.view, u.tenant, wanted.Image), &api.Image{})
	if volume.SizeBytes > max(former.SizeBytes, fsm.ImageDiskBytes(u.view, image)) {
		disk.SizeBytes = max(wanted.SizeBytes, volume.SizeBytes)
	}
	u.need(disk.Image)
	u.warn("%s is replaced by a new one from image %s; files that are not on a volume do not carry over", subject, disk.Image)
	u.discard(volume)
	return disk, nil
}

// outdated reports whether a disk needs another image, or must boot again for the first time so that cloud-init runs.
func (u *vmUpgrade) outdated(wanted, current api.Disk, volume *api.Volume) bool {
	if wanted.Image == "" {
		return false
	}
	if boot := u.current.BootDisk(); boot != nil && boot.Name == current.Name && !same(u.merged.CloudInit, u.current.CloudInit) {
		return true
	}
	if declared := u.declared[wanted.Image]; declared != nil && volume.OriginSHA256 != "" {
		return !slices.Contains(fsm.VerifiedChecksums(u.view, &api.Image{SHA256: volume.OriginSHA256}), declared.SourceChecksum())
	}
	return wanted.Image != volume.Image
}

// freeName avoids the names of volumes in the trash too, so that each of them can be restored.
func (u *vmUpgrade) freeName(wanted api.Disk, from int) string {
	trashed := map[string]bool{}
	for item := range fsm.Trash.Prefix(u.view, u.tenant+"/") {
		trashed[item.Of] = true
	}
	for n := from; ; n++ {
		name := wanted.Name
		if n > 1 {
			name = fmt.Sprintf("%s-%d", wanted.Name, n)
		}
		volume := u.current.Name + "-" + name
		taken := wanted.Volume == "" && (trashed[volume] || named(u.view, api.KindVolume, u.tenant, volume) != nil)
		if !taken && diskNamed(u.merged, name) == nil {
			return name
		}
	}
}
