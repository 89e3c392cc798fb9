package libvirt

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

// translateXen reads what only a Xen domain has, and renames its devices to those that become them again at a start.
func (r *foreignReader) translateXen(d *element) {
	vm, is := &r.guest.VM, r.typed
	vm.Hypervisor = api.HypervisorXen
	if !is.hvm() {
		vm.XenMode = is.xenMode()
		r.dropXenDisplay()
	}
	r.translateXenBoot(d)
	for i := range is.Devices.Disks {
		x := &is.Devices.Disks[i]
		if x.Device == "disk" && strings.ContainsAny(x.Target.Dev, "0123456789") {
			_ = r.refuse("devices.disk "+x.Target.Dev, "is a single partition, so the guest would not find it as a whole disk")
		}
		switch x.Target.Bus {
		case "xen":
			x.Target.Bus = "virtio"
		case api.BusIDE:
			x.Target.Bus = "sata"
		case "scsi":
			_ = r.refuse("devices.disk "+x.Target.Dev, "is on an emulated SCSI controller").Allow("the buses xen and ide")
		}
	}
	r.noteXenRenames()
	for i := range is.Devices.Interfaces {
		x := &is.Devices.Interfaces[i]
		if x.Script != nil && filepath.Base(x.Script.Path) != "vif-bridge" {
			_ = r.refuse("devices.interface.script", "is %s", x.Script.Path).Allow("vif-bridge")
		}
		if x.Model == nil && is.hvm() {
			x.Model = &modelTypeXML{Type: api.NICRTL} // libxl's default
		} else if x.Model == nil || x.Model.Type == xenPVNIC {
			x.Model = &modelTypeXML{Type: api.NICVirtio}
		}
	}
	d.walk(func(e *element) {
		e.drop("script")
		e.Children = slices.DeleteFunc(e.Children, func(c *element) bool { return c.value("type") == "xenbus" })
	})
}

func (r *foreignReader) dropXenDisplay() {
	devices := &r.typed.Devices
	if len(devices.Graphics) > 0 {
		r.note("graphics: removed, because a PV or PVH guest has only a serial console")
	}
	devices.Graphics = nil
	devices.Videos = nil
}

func (r *foreignReader) translateXenBoot(d *element) {
	system := &r.typed.OS
	if isXenGRUB(system.Kernel) {
		system.Kernel = ""
	} else if loader := d.child("bootloader"); !r.typed.hvm() && (system.Kernel == "" || loader != nil && loader.Text != "") {
		r.note("bootloader: changes to GRUB for Xen, which needs /boot/grub/grub.cfg in the guest")
		system.Kernel = ""
	}
	d.drop("bootloader")
	d.drop("bootloader_args")
	if system.Loader != nil && system.Loader.Type != "pflash" { // hvmloader
		system.Loader = nil
	}
}

// noteXenRenames notes the disks that get another name, because a VM's disks are numbered without gaps.
func (r *foreignReader) noteXenRenames() {
	n := 0
	for _, x := range r.typed.Devices.Disks {
		if x.Device != "disk" {
			continue
		}
		if x.Target.Dev != devName("xvd", n) && x.Target.Dev != devName("hd", n) {
			r.note("disk %s: its name in the guest may change; mount it by UUID or label", x.Target.Dev)
		}
		n++
	}
}

// adoptedXenDefinition is the definition from which a running adopted guest reboots: its own, with the paths of its volumes.
func adoptedXenDefinition(ctx context.Context, c *conn, f *found, disks []adoptedDisk) (string, error) {
	text, err := definition(ctx, c, f.handle, libvirt.DomainXMLSecure)
	if err != nil {
		return "", err
	}
	d, err := parseElement(text)
	if err != nil {
		return "", err
	}
	for _, disk := range disksOf(d) {
		if i := slices.IndexFunc(disks, func(a adoptedDisk) bool { return a.Was == pathOf(disk) }); i >= 0 {
			disk.child("source").setAttr("file", disks[i].Path)
		}
	}
	return d.encode()
}
