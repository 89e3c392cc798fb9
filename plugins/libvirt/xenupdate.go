package libvirt

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

// libxl reboots a guest from its persistent definition. That definition therefore follows the running guest, and only Start
// replaces it: a reboot must not open disks that the agent has not prepared.

// steps lists the parts of an update.
func (u *update) steps() []func(context.Context) error {
	if u.h.isXen() {
		return []func(context.Context) error{u.deferXenHardware, u.changeXenDiscs, u.changeXenNICs, u.changeMemory}
	}
	return []func(context.Context) error{u.removeDisks, u.addDisks, u.limitDisks, u.changeDiscs, u.ejectWindowsSeed, u.changeNICs,
		u.changeCPUs, u.limitCPUs, u.changeMemory}
}

// impact says which definitions a change to a running guest affects. libvirt's flags for devices and memory have the same values.
func (h *Hypervisor) impact() libvirt.DomainModificationImpact {
	if h.isXen() {
		return libvirt.DomainAffectLive | libvirt.DomainAffectConfig
	}
	return libvirt.DomainAffectLive
}

// deferXenHardware lists the changes of disks, vCPUs and the mode as pending.
func (u *update) deferXenHardware(context.Context) error {
	live := u.f.xml
	for _, x := range live.Devices.Disks {
		if want := u.want.byAlias(x.alias()); isDisk(&x) && (want == nil || want.path() != x.path()) {
			u.wait(pendingEdit{Text: fieldOf(&x) + ": Xen does not support hot-unplug; applied at the next start", Alias: x.alias()})
		}
	}
	for _, x := range u.want.Devices.Disks {
		if isDisk(&x) && live.byAlias(x.alias()) == nil {
			u.waitStart(fieldOf(&x), "Xen does not support hot-plug")
		}
	}
	if have := live.essentials().CPUs; have != u.spec.CPUs {
		u.waitStart("cpus", "%d, the guest has %d", u.spec.CPUs, have)
	}
	if have, want := live.xenMode(), u.want.xenMode(); have != want {
		u.waitStart("xen_mode", "%s, the guest has %s", want, have)
	}
	return nil
}

func (d *domainXML) xenMode() string {
	switch d.OS.Type.Value {
	case "hvm":
		return api.XenHVM
	case "xenpvh":
		return api.XenPVH
	}
	return api.XenPV // libvirt writes "xen" or "linux"
}

// changeXenDiscs changes the ISOs of an HVM guest. A PV drive keeps its ISO.
func (u *update) changeXenDiscs(ctx context.Context) error {
	if u.f.xml.hvm() {
		return u.changeDiscs(ctx)
	}
	for _, x := range u.f.xml.Devices.Disks {
		want := u.want.byAlias(x.alias())
		if name, ours := cdromName(&x); ours && (want == nil || want.path() != x.path()) {
			u.wait(pendingEdit{Text: "cdroms." + name + ": a PV drive cannot eject its ISO; applied at the next start", Alias: x.alias()})
		}
	}
	for _, x := range u.want.Devices.Disks {
		if name, ours := cdromName(&x); ours && u.f.xml.byAlias(x.alias()) == nil {
			u.waitStart("cdroms."+name, "the ISO is added")
		}
	}
	return nil
}
