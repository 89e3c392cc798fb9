package libvirt

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// drivesMax counts the disks, the CD-ROM drives and the drive of an OVF environment.
const drivesMax = api.DisksMax + api.CDROMsMax + 1

// driveAddresses lists the addresses that a drive can have on its bus, in the guest's order.
func driveAddresses(x device, scsiController string) (all []*addressXML) {
	count := drivesMax
	if x.bus == api.BusIDE {
		count = api.IDEDevicesMax
	}
	var scratch domainXML
	for range count {
		var drive diskXML
		scratch.drives.place(&drive, x.bus)
		if x.bus == "scsi" && x.kind() == api.LayoutDisk && emulatedSCSIModels[scsiController] != "" {
			scratch.moveToEmulatedSCSI(drive.Address, scsiController)
		}
		all = append(all, drive.Address)
	}
	return all
}

// placeDrives is keepLayout for the drives on SCSI, SATA and IDE.
func (d *domainXML) placeDrives(spec plugins.DomainSpec) bool {
	all := slices.DeleteFunc(d.addressed(), func(x device) bool { return x.bus == busPCI || x.key == "" })
	for _, x := range all {
		*x.address = nil
	}
	for _, x := range all {
		d.claim(x, spec.Layout, driveAddresses(x, spec.SCSIController))
	}
	for _, x := range all {
		if !d.place(x, driveAddresses(x, spec.SCSIController)) {
			return false
		}
	}
	return true
}

// addImplicitControllers adds the controllers that libvirt would add, so that they can be given addresses.
func (d *domainXML) addImplicitControllers(scsiController string) {
	add := func(kind string, index int, model string) {
		if !slices.ContainsFunc(d.Devices.Controllers, func(c controllerXML) bool { return c.Type == kind && c.Index == index }) {
			d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: kind, Index: index, Model: model})
		}
	}
	add("virtio-serial", 0, "")
	if d.isQ35() {
		add("usb", 0, modelXHCI)
	}
	for _, x := range d.Devices.Disks {
		if x.Target.Bus != "scsi" && x.Target.Bus != "sata" {
			continue
		}
		for index := range x.Address.Controller + 1 {
			if x.Target.Bus == "scsi" {
				add("scsi", index, emulatedSCSIModels[scsiController])
			} else if index > 0 || !d.isQ35() { // q35 has one in its chipset
				add("sata", index, "")
			}
		}
	}
}
