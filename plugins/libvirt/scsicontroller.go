package libvirt

import (
	"strconv"

	"github.com/debvisor/debvisor/api"
)

// lsiDisks is how many disks fit on an LSI controller.
const lsiDisks = 7

// emulatedSCSIModels has libvirt's names of the controllers other than virtio-scsi.
var emulatedSCSIModels = map[string]string{api.SCSILSI: "lsilogic", api.SCSIMegaSAS: "lsisas1078", api.SCSIPVSCSI: "vmpvscsi"}

// moveToEmulatedSCSI moves a SCSI disk to a controller of that model. Controller 0 stays virtio-scsi, for the cloud-init seed.
func (d *domainXML) moveToEmulatedSCSI(at *addressXML, model string) {
	n := at.Unit
	at.Controller = 1
	if model == api.SCSILSI {
		at.Controller += n / lsiDisks
		at.Unit = n % lsiDisks
	} else { // the guest finds only the first LUN of a target
		at.Target = strconv.Itoa(n)
		at.Unit = 0
	}
	if at.Controller > d.drives.emulatedSCSI {
		d.drives.emulatedSCSI = at.Controller
		d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: "scsi", Index: at.Controller, Model: emulatedSCSIModels[model]})
	}
}

// coldPlugged names the bus or controller of a disk if it does not support hot-plug.
func (d *domainXML) coldPlugged(x *diskXML) string {
	if x.Target.Bus == "sata" || x.Target.Bus == api.BusIDE {
		return "bus " + x.Target.Bus
	}
	if x.Target.Bus != "scsi" || x.Address == nil {
		return ""
	}
	for _, c := range d.Devices.Controllers {
		if c.Type == "scsi" && c.Index == x.Address.Controller && c.Model != "virtio-scsi" {
			return "its SCSI controller"
		}
	}
	return ""
}
