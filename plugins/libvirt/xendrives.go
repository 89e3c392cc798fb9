package libvirt

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Every disk of a Xen guest is a PV disk. An HVM guest also finds its first four drives on an emulated IDE controller, until
// its PV drivers take over. These slots go to the drives that need them: disks from the first, CD-ROM drives up to the last.

func onATA(d plugins.DiskSpec) bool { return d.Bus == "sata" || d.Bus == api.BusIDE }

// needsIDE reports whether the firmware, or a guest without PV drivers, has to find the disk.
func needsIDE(spec plugins.DomainSpec, d plugins.DiskSpec) bool {
	return onATA(d) || spec.Boot == nil && d.Name == spec.BootDisk()
}

// seedNeedsIDE reports whether an HVM guest gets its seed as a CD-ROM. Others get a PV disk: cloud kernels may lack IDE drivers.
func seedNeedsIDE(spec plugins.DomainSpec) bool {
	bootsFromATA := slices.ContainsFunc(spec.Disks, func(d plugins.DiskSpec) bool { return d.Name == spec.BootDisk() && onATA(d) })
	return len(spec.OVFProperties) > 0 || spec.Seed != nil && (spec.Windows || bootsFromATA)
}

// xenEmulatedDrives counts the IDE slots that an HVM guest needs.
func xenEmulatedDrives(spec plugins.DomainSpec) int {
	n := len(spec.CDROMs)
	if seedNeedsIDE(spec) {
		n++
	}
	for _, d := range spec.Disks {
		if needsIDE(spec, d) {
			n++
		}
	}
	return n
}

func (d *domainXML) addXenDrives(spec plugins.DomainSpec, m machine) {
	next := d.addXenDisks(spec)
	drives := xenCDROMs(spec)
	seed := xenDrive("cdrom", plugins.Source{Path: filepath.Join(m.dir, seedFile), Format: api.FormatRaw}, true)
	if d.hvm() && seedNeedsIDE(spec) {
		drives = append(drives, seed)
	} else if spec.Seed != nil || len(spec.OVFProperties) > 0 {
		seed.Device = "disk"
		seed.ReadOnly = nil // this spares a loop device; the file is the guest's own, and each start replaces it
		seed.Target = diskTargetXML{Dev: xenSeedDev, Bus: "xen"}
		d.Devices.Disks = append(d.Devices.Disks, seed)
	}
	for i, x := range drives {
		switch {
		case d.hvm():
			x.Target = diskTargetXML{Dev: devName("hd", xenIDESlots-len(drives)+i), Bus: api.BusIDE}
		case x.Source == nil:
			continue // a PV drive cannot be empty
		default:
			x.Target = diskTargetXML{Dev: devName("xvd", next+i), Bus: "xen"}
		}
		d.Devices.Disks = append(d.Devices.Disks, x)
	}
}

// addXenDisks adds the boot disk and then the others. It returns the next free position that is not emulated.
func (d *domainXML) addXenDisks(spec plugins.DomainSpec) (next int) {
	disks := slices.Clone(spec.Disks)
	if i := slices.IndexFunc(disks, func(d plugins.DiskSpec) bool { return d.Name == spec.BootDisk() }); i > 0 {
		disks = slices.Concat(disks[i:i+1], disks[:i], disks[i+1:])
	}
	var nextEmulated, spare int
	if d.hvm() {
		next = xenIDESlots
		spare = xenIDESlots - xenEmulatedDrives(spec)
	}
	for _, disk := range disks {
		position := &next
		if d.hvm() && needsIDE(spec, disk) {
			position = &nextEmulated
		} else if spare > 0 && !disk.ReadOnly {
			position = &nextEmulated
			spare--
		}
		x := xenDrive("disk", disk.Source, disk.ReadOnly)
		x.Alias = &aliasXML{Name: diskAlias(disk.Name)}
		x.Target = diskTargetXML{Dev: devName("xvd", *position), Bus: "xen"}
		if !disk.ReadOnly {
			x.Driver.Discard = cmp.Or(disk.Discard, "unmap")
		}
		if position == &nextEmulated {
			x.openOnce()
		}
		*position++
		d.Devices.Disks = append(d.Devices.Disks, x)
	}
	return next
}

// xenCDROMs returns the CD-ROM drives in boot order, without their positions.
func xenCDROMs(spec plugins.DomainSpec) (drives []diskXML) {
	byOrder := func(a, b plugins.CDROMSpec) int {
		return cmp.Compare(cmp.Or(a.BootOrder, api.BootOrderMax+1), cmp.Or(b.BootOrder, api.BootOrderMax+1))
	}
	for _, c := range slices.SortedStableFunc(slices.Values(spec.CDROMs), byOrder) {
		c.Source.Format = api.FormatRaw
		x := xenDrive("cdrom", c.Source, true)
		x.Alias = &aliasXML{Name: cdromAlias(c.Name)}
		drives = append(drives, x)
	}
	return drives
}

// xenDrive serves block devices from the kernel: QEMU would use dom0's page cache, which a pool's snapshots miss.
// So it does read-only disks, which QEMU 10's PV backend fails to open.
func xenDrive(device string, source plugins.Source, readOnly bool) diskXML {
	x := diskXML{Type: "file", Device: device, Driver: &diskDriverXML{Name: "qemu", Type: source.Format}}
	if source.Path != "" {
		x.Type, x.Source = sourceXML(source)
		x.Source.Labels = nil
	}
	if device == "disk" && (source.Kind == plugins.SourceBlock || readOnly) && source.Format == api.FormatRaw {
		x.Driver.Name = "phy"
	}
	if readOnly {
		x.ReadOnly = &struct{}{}
	}
	return x
}
