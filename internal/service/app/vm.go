package app

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// vmUpgrade is one existing VM in an upgrade.
type vmUpgrade struct {
	*planner
	former, wanted, current *api.VM
	record                  api.AppObject
	merged                  *api.VM
}

// vm returns the VM to store, and the names of its own disks by their declared names.
func (p *planner) vm(former, wanted, current *api.VM, record api.AppObject) (*api.VM, map[string]string, error) {
	for _, ref := range wanted.SecretRefs() {
		p.note("vm %s receives the value of secret %s", wanted.Name, ref.Secret)
	}
	if current == nil {
		disks := map[string]string{}
		for _, d := range wanted.Disks {
			if d.Volume == "" {
				disks[d.Name] = d.Name
			}
		}
		for _, name := range imageFields(wanted) {
			p.need(*name)
		}
		return wanted, disks, nil
	}
	u := &vmUpgrade{planner: p, former: cmp.Or(former, wanted), wanted: wanted, current: current, record: record}
	if err := u.mergeSettings(); err != nil {
		return nil, nil, err
	}
	if err := u.mergeNICs(); err != nil {
		return nil, nil, err
	}
	disks, err := u.mergeDisks()
	return u.merged, disks, err
}

func withoutDevices(vm api.VM) *api.VM {
	vm.Disks = nil
	vm.NICs = nil
	vm.Power = ""
	return &vm
}

func (u *vmUpgrade) mergeSettings() (err error) {
	u.merged, err = merge(u.planner, "vm "+u.current.Name, withoutDevices(*u.former), withoutDevices(*u.wanted), withoutDevices(*u.current))
	if err != nil {
		return err
	}
	u.merged.Protected = u.merged.Protected || u.current.Protected
	u.merged.Power = u.current.Power
	if pending := u.installed.Upgrade; pending != nil && slices.Contains(pending.Stopped, u.current.ID) {
		u.merged.Power = api.PowerOn
	}
	if boot := u.former.BootDisk(); boot != nil && boot.Volume == "" && recordedDisk(u.view, u.current, u.record, boot.Name) < 0 {
		u.merged.CloudInit = u.wanted.CloudInit // a revert or a restore has brought back another version, which is no edit to keep
	}
	if !same(u.merged.Boot, u.current.Boot) {
		u.shutDown(u.current)
	}
	for _, name := range imageFields(u.merged) {
		if u.declared[*name] != nil {
			u.need(*name)
		}
	}
	return nil
}

// mergeNICs goes by position, and keeps the interfaces that a user has added.
func (u *vmUpgrade) mergeNICs() error {
	if same(u.former.NICs, u.wanted.NICs) {
		u.merged.NICs = u.current.NICs
		return nil
	}
	declared := min(len(u.former.NICs), len(u.current.NICs))
	u.merged.NICs = slices.Concat(u.wanted.NICs, u.current.NICs[declared:])
	for i := range min(declared, len(u.wanted.NICs)) {
		subject := fmt.Sprintf("interface %d of vm %s", i+1, u.current.Name)
		nic, err := merge(u.planner, subject, &u.former.NICs[i], &u.wanted.NICs[i], &u.current.NICs[i])
		if err != nil {
			return err
		}
		if nic.Network != u.current.NICs[i].Network {
			nic.Addresses = u.wanted.NICs[i].Addresses
		}
		u.merged.NICs[i] = *nic
	}
	return nil
}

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
		if at := slices.IndexFunc(u.current.Disks, func(d api.Disk) bool { return d.Volume == former.Volume }); at >= 0 {
			return at
		}
	} else if at := recordedDisk(u.view, u.current, u.record, former.Name); at >= 0 {
		return at
	}
	return slices.IndexFunc(u.current.Disks, func(d api.Disk) bool {
		return d.Name == former.Name || d.Image != "" && former.Image != "" && generation(former.Name, d.Name) > 0
	})
}

// counterpart is the declaration of a disk in the installed version. A publisher may rename the boot disk, or that of a volume.
func (u *vmUpgrade) counterpart(wanted *api.Disk) *api.Disk {
	if former := diskNamed(u.former, wanted.Name); former != nil {
		return former
	}
	if wanted.Volume != "" {
		return wanted
	}
	if boot := u.former.BootDisk(); wanted == u.wanted.BootDisk() && boot != nil && diskNamed(u.wanted, boot.Name) == nil {
		return boot
	}
	return nil
}

// mergeDisks keeps the order of the disks, and deletes none but those that it replaces.
func (u *vmUpgrade) mergeDisks() (map[string]string, error) {
	names := map[string]string{}
	used := map[int]bool{}
	u.merged.Disks = slices.Clone(u.current.Disks)
	for i, disk := range u.wanted.Disks {
		former := u.counterpart(&u.wanted.Disks[i])
		if at := u.position(former); at >= 0 && !used[at] {
			merged, err := u.mergeDisk(*former, disk, u.current.Disks[at])
			if err != nil {
				return nil, err
			}
			disk = *merged
			used[at] = true
			u.merged.Disks[at] = disk
		} else {
			u.need(disk.Image)
			disk.Name = u.freeName(disk, 1)
			u.merged.Disks = append(u.merged.Disks, disk)
		}
		if u.wanted.Disks[i].Volume == "" {
			names[u.wanted.Disks[i].Name] = disk.Name
		}
	}
	for _, former := range u.former.Disks {
		if at := u.position(&former); at >= 0 && !used[at] {
			u.warn("version %s does not declare disk %s of vm %s, which stays attached", u.next.Version, u.current.Disks[at].Name, u.current.Name)
		}
	}
	return names, nil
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
	if volume.SizeBytes > former.SizeBytes {
		disk.SizeBytes = max(wanted.SizeBytes, volume.SizeBytes)
	}
	u.need(disk.Image)
	u.discarded = append(u.discarded, volume.ID)
	u.warn("%s is replaced by a new one from image %s; files that are not on a volume do not carry over", subject, disk.Image)
	u.shutDown(u.current)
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

func (p *planner) shutDown(vm *api.VM) {
	if running(p.view, vm) && !slices.Contains(p.stop, vm) {
		p.stop = append(p.stop, vm)
		p.warn("vm %s is shut down for the upgrade", vm.Name)
	}
}
