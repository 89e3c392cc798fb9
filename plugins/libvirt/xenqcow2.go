package libvirt

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// libxl lets the QEMU of an HVM guest open a disk twice when it starts: as an IDE disk and as a PV disk. Each caches the tables
// of a qcow2 file, so the PV disk would lose the clusters that a boot loader or an early driver allocated through IDE.
//
// Such a disk is therefore opened once, by arguments that create both devices. libxl emulates no disk that names its backend
// domain, and QEMU creates no second PV backend for a disk that has one. The arguments are part of the definition, so they also
// apply when the guest reboots without the agent.

type backendDomainXML struct {
	Name string `xml:"name,attr"`
}

// openOnce takes an emulated disk away from libxl, unless it is raw and so has no tables.
func (x *diskXML) openOnce() {
	if x.Driver.Type == api.FormatQCOW2 {
		x.Backend = &backendDomainXML{Name: "0"}
	}
}

// xenDiskArguments creates the devices of the disks that openOnce has marked.
func (d *domainXML) xenDiskArguments() (values []string) {
	for slot := range xenIDESlots {
		for _, x := range d.Devices.Disks {
			if x.Backend != nil && x.Target.Dev == devName("xvd", slot) {
				values = append(values, x.xenArguments(slot)...)
			}
		}
	}
	if len(values) == 0 {
		return nil
	}
	return append(values, "-global", "ide-hd.share-rw=on")
}

func (x *diskXML) xenArguments(slot int) []string {
	// QEMU would choose the same name for a second PV backend, which therefore could not open the file.
	node := x.Target.Dev + "-qcow2"
	drive := fmt.Sprintf("if=ide,index=%d,media=disk,format=qcow2,cache=writeback,node-name=%s", slot, node)
	if x.Driver != nil && x.Driver.Discard == "unmap" {
		drive += ",discard=unmap"
	}
	return []string{
		"-drive", drive + ",file=" + strings.ReplaceAll(x.path(), ",", ",,"),
		"-device", "xen-disk,share-rw=on,vdev=" + x.Target.Dev + ",drive=" + node,
	}
}
