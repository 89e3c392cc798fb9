package libvirt

import (
	"encoding/xml"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

type stateXML struct {
	State string `xml:"state,attr,omitempty"`
}

type hypervXML struct {
	Features []enlightenmentXML `xml:",any"`
}

type enlightenmentXML struct {
	XMLName xml.Name
	State   string    `xml:"state,attr"`
	Retries string    `xml:"retries,attr,omitempty"`
	Direct  *stateXML `xml:"direct"`
}

type timerXML struct {
	Name       string `xml:"name,attr"`
	TickPolicy string `xml:"tickpolicy,attr,omitempty"`
	Present    string `xml:"present,attr,omitempty"`
}

type pmXML struct {
	ToMemory enabledXML `xml:"suspend-to-mem"`
	ToDisk   enabledXML `xml:"suspend-to-disk"`
}

type enabledXML struct {
	Enabled string `xml:"enabled,attr"`
}

// enlightenments lists the Hyper-V features of a Windows guest. KVM implements them in software, whatever the CPU's vendor or
// TSC, so they do not restrict live migration (https://www.qemu.org/docs/master/system/i386/hyperv.html).
func enlightenments(virtType string) []string {
	if virtType != "kvm" {
		return nil
	}
	return []string{"relaxed", "vapic", "spinlocks", "vpindex", "runtime", "synic", "stimer", "tlbflush", "ipi"}
}

// addWindows gives a Windows guest its clock and enlightenments.
func (d *domainXML) addWindows(spec plugins.DomainSpec, m machine) {
	if !spec.Windows {
		return
	}
	d.Clock = &clockXML{Offset: "localtime", Timers: []timerXML{
		{Name: "rtc", TickPolicy: "catchup"}, {Name: "pit", TickPolicy: "delay"}, {Name: "hpet", Present: "no"}}}
	names := enlightenments(m.virtType)
	if len(names) == 0 {
		return
	}
	d.Clock.Timers = append(d.Clock.Timers, timerXML{Name: "hypervclock", Present: "yes"}) // stimer needs it
	stable := spec.HardwareVersion >= api.HardwareVersionStable
	if stable { // Windows is reported to crash with it on some older CPUs
		names = slices.DeleteFunc(names, func(name string) bool { return name == "tlbflush" })
	}
	runsHyperV := stable && (spec.CPU.Nested || spec.CPU.Model == "") // the host's CPU includes its virtualization extensions
	if runsHyperV {
		names = append(names, "frequencies")
	}
	d.Features.HyperV = &hypervXML{}
	for _, name := range names {
		e := enlightenmentXML{XMLName: xml.Name{Local: name}, State: "on"}
		if name == "spinlocks" {
			e.Retries = "8191"
		}
		if name == "stimer" && runsHyperV { // nested Hyper-V cannot use the other mode
			e.Direct = &stateXML{State: "on"}
		}
		d.Features.HyperV.Features = append(d.Features.HyperV.Features, e)
	}
}

// readOS recognizes Windows by the libosinfo ID that virt-manager records, or by Hyper-V features with a local-time clock.
// It follows readFirmware.
func (r *foreignReader) readOS(d *element) {
	vm, clock := &r.guest.VM, "utc"
	if c := r.typed.Clock; c != nil && c.Offset != "" {
		clock = c.Offset
	}
	wantedClock := "utc"
	if strings.Contains(d.child("metadata", "libosinfo", "os").value("id"), "//microsoft.com/win") ||
		d.child("features", "hyperv") != nil && clock == "localtime" {
		vm.OS, wantedClock = api.OSWindows, "localtime"
		if vm.Firmware == "" { // omitted settings would get the defaults for Windows at the next edit
			vm.Firmware = "bios"
		}
		if vm.SecureBoot == "" {
			vm.SecureBoot = api.Off
		}
	}
	if clock != wantedClock {
		r.note("clock: changes from %s to %s", clock, wantedClock)
	}
}

// readFeatures notes the features that the guest loses. It follows readOS.
func (r *foreignReader) readFeatures(features *element) {
	vm := &r.guest.VM
	for _, c := range features.Children {
		switch name := c.XMLName.Local; {
		case name == "acpi" || name == "apic" || name == "vmport" || name == "smm" && vm.SecureBoot == api.On:
		case name == "hyperv" && vm.OS == api.OSWindows && c.value("mode") != "passthrough":
			for _, e := range c.Children {
				if e.value("state") == "on" && !slices.Contains(enlightenments(r.virtType), e.XMLName.Local) {
					r.note("features.hyperv.%s: will be removed", e.XMLName.Local)
				}
			}
		default:
			r.note("features.%s: is not supported and will be removed", name)
		}
	}
}
