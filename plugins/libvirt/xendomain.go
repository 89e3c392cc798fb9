package libvirt

import (
	"cmp"
	"encoding/xml"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// The sockets that a Xen guest's QEMU creates in the guest's directory. libvirt's Xen driver offers none of their functions.
const (
	xenMonitorSocket = "qmp.sock"
	xenSerialSocket  = "tty.sock"
	xenAgentSocket   = "qga.sock"
	xenDisplaySocket = "vnc.sock"
)

const (
	xenNamespace = "http://libvirt.org/schemas/domain/xen/1.0"
	xenSeedDev   = "xvdzz" // the seed as a PV disk
	xenIDESlots  = 4       // the first drives of an HVM guest are also emulated
	xenFirmware  = "OVMF_XEN.fd"
	vncFirstPort = 5900 // with it, libxl gives QEMU the listen address unchanged
)

// xenMode is how libvirt names a virtualization mode.
type xenMode struct {
	osType, machine string
	// grub boots from a disk. It runs inside the guest, whereas libxl's default, pygrub, parses the guest's disk in dom0.
	grub string
}

var xenModes = map[string]xenMode{
	api.XenHVM: {osType: "hvm", machine: "xenfv"},
	api.XenPVH: {osType: "xenpvh", machine: "xenpvh", grub: "/usr/lib/grub-xen/grub-i386-xen_pvh.bin"},
	api.XenPV:  {osType: "xen", machine: "xenpv", grub: "/usr/lib/grub-xen/grub-x86_64-xen.bin"},
}

func xenModeOf(spec plugins.DomainSpec) xenMode { return xenModes[cmp.Or(spec.XenMode, api.XenHVM)] }

func (m xenMode) hvm() bool { return m.osType == "hvm" }

func isXenGRUB(path string) bool {
	return path == xenModes[api.XenPV].grub || path == xenModes[api.XenPVH].grub
}

func (d *domainXML) isXen() bool { return d.Type == AccelXen }

func (d *domainXML) hvm() bool { return d.OS.Type.Value == "hvm" }

// xenArgumentsXML has arguments that libxl passes to QEMU (https://libvirt.org/drvxen.html).
type xenArgumentsXML struct {
	XMLName xml.Name      `xml:"http://libvirt.org/schemas/domain/xen/1.0 commandline"`
	All     []argumentXML `xml:"arg"`
}

type bootDeviceXML struct {
	Dev string `xml:"dev,attr"`
}

// checkXenSpec refuses what Xen cannot give a guest. The server's plan refuses the same, but it may be of another release.
func checkXenSpec(spec plugins.DomainSpec) error {
	needs := map[api.Capability]bool{
		api.CapLease: spec.Guarded, api.CapTPM: spec.TPM, api.CapSecureBoot: spec.SecureBoot, api.CapNested: spec.CPU.Nested,
		api.CapHotplug: spec.MemoryHotplug, api.CapPassthrough: len(spec.Devices) > 0,
		api.CapDedicated: spec.Dedicated.HugePageBytes != 0 || len(spec.Dedicated.CPUs) > 0,
		api.CapIOLimits:  slices.ContainsFunc(spec.Disks, func(d plugins.DiskSpec) bool { return d.Limits != api.IOLimits{} }),
	}
	for _, c := range slices.Sorted(maps.Keys(needs)) {
		if err := api.Unsupported(api.HypervisorXen, c); err != nil && needs[c] {
			return err.On(api.KindVM, spec.Name)
		}
	}
	mode := xenModeOf(spec)
	switch {
	case mode == xenMode{}:
		return wrongSpec(spec, "xen_mode", "invalid value %q", spec.XenMode).Allow("hvm, pvh, pv")
	case !mode.hvm() && spec.Firmware == "uefi":
		return wrongSpec(spec, "firmware", "UEFI requires xen_mode hvm")
	case mode.hvm() && xenEmulatedDrives(spec) > xenIDESlots:
		return wrongSpec(spec, "disks", "the VM needs %d emulated drives, but Xen has %d", xenEmulatedDrives(spec), xenIDESlots).
			Do("remove a CD-ROM drive, or move data disks to the virtio bus")
	}
	for _, d := range spec.Disks {
		if mode.hvm() && d.ReadOnly && needsIDE(spec, d) {
			return wrongSpec(spec, "disks."+d.Name, "Xen cannot emulate a read-only disk").Do("make it writable")
		}
		if d.ReadOnly && d.Source.Format != api.FormatRaw {
			return wrongSpec(spec, "disks."+d.Name, "a read-only disk must be raw on Xen").Do("use a raw volume, or make the disk writable")
		}
	}
	for _, s := range sourcesOf(spec) {
		if !s.Local() {
			return api.Unsupported(api.HypervisorXen, api.CapCeph).On(api.KindVM, spec.Name).Do("move the volume to another pool")
		}
		if strings.Contains(s.Path, ",") { // libxl does not escape it for QEMU
			return wrongSpec(spec, "disks", "Xen cannot open %s, because its path contains a comma", s.Path)
		}
	}
	return nil
}

// xenMachine completes m, and checks that this host has the guest's firmware.
func (h *Hypervisor) xenMachine(spec plugins.DomainSpec, m machine) (machine, error) {
	if len(m.backings) > 0 {
		return m, api.Unsupported(api.HypervisorXen, api.CapLiveRestore)
	}
	if grub := xenModeOf(spec).grub; grub != "" && spec.Boot == nil && !fileExists(grub) {
		return m, api.Errorf(api.CodeUnavailable, "this node has no boot loader for %s guests", spec.XenMode).
			Do("install it: apt install grub-xen-host")
	}
	if spec.Firmware != "uefi" {
		return m, nil
	}
	m.firmware = &firmware{code: filepath.Join(h.config.FirmwareDir, xenFirmware)}
	if !fileExists(m.firmware.code) {
		return m, api.Errorf(api.CodeUnavailable, "this node has no UEFI firmware for Xen guests").
			Do(`use firmware = "bios", or install an OvmfXen build as %s`, m.firmware.code)
	}
	return m, nil
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// addXen adds everything to a definition that differs from KVM. It names no emulator: libvirt would run it several times
// at each start to find out its type.
func (d *domainXML) addXen(spec plugins.DomainSpec, m machine) {
	mode := xenModeOf(spec)
	d.OS.Type = osTypeXML{Arch: m.arch, Machine: mode.machine, Value: mode.osType}
	if spec.Boot == nil {
		d.OS.Kernel = mode.grub
	}
	if m.firmware != nil {
		d.OS.Loader = &loaderXML{ReadOnly: "yes", Type: "pflash", Path: m.firmware.code}
	}
	if mode.hvm() {
		d.addXenPC(spec)
	} else {
		d.Devices.Channels = []channelXML{{
			Type: "unix", Source: &channelSourceXML{Mode: "bind", Path: filepath.Join(m.dir, xenAgentSocket)},
			Target: &channelTargetXML{Type: "xen", Name: agentChannel},
		}}
	}
	if spec.Graphics == api.GraphicsVNC && mode.hvm() {
		d.Devices.Graphics = []graphicsXML{xenGraphics(m.dir)}
	}
	d.addXenDrives(spec, m)
	d.addXenNICs(spec.NICs, mode.hvm())
	d.XenArguments = d.xenArguments(m.dir)
}

// addXenPC adds the settings of an HVM guest.
func (d *domainXML) addXenPC(spec plugins.DomainSpec) {
	d.OS.Boot = xenBootOrder(spec)
	if spec.Video != "" && spec.Video != api.VideoNone {
		d.Devices.Videos = []videoXML{{Model: modelTypeXML{Type: api.VideoVGA}}}
	}
	if spec.Graphics == api.GraphicsVNC {
		d.Devices.Inputs = []inputXML{{Type: "tablet", Bus: "usb"}}
	}
	if spec.Windows {
		d.Clock.Offset = "localtime"
		d.Features.HyperV = &hypervXML{}
		for _, name := range []string{"relaxed", "vapic", "vpindex", "synic", "stimer"} {
			d.Features.HyperV.Features = append(d.Features.HyperV.Features, enlightenmentXML{XMLName: xml.Name{Local: name}, State: "on"})
		}
	}
}

// xenGraphics is a VNC server on a unix socket. libxl's default is a TCP port that every local user can reach.
func xenGraphics(dir string) graphicsXML {
	address := "unix:" + filepath.Join(dir, xenDisplaySocket) + ",share=force-shared"
	return graphicsXML{Type: "vnc", Port: vncFirstPort, Listen: &listenXML{Type: "address", Address: address}}
}

// xenArguments gives QEMU a monitor. An HVM guest also gets a serial port with a log, and the virtio port on which
// ordinary images start their guest agent.
func (d *domainXML) xenArguments(dir string) *xenArgumentsXML {
	socket := func(id, name string) string {
		return "socket,id=" + id + ",server=on,wait=off,path=" + filepath.Join(dir, name)
	}
	values := []string{"-chardev", socket("debvisor-qmp", xenMonitorSocket), "-mon", "chardev=debvisor-qmp,mode=control"}
	if d.hvm() {
		values = append(values, d.xenDiskArguments()...)
		values = append(values,
			"-chardev", socket("debvisor-tty", xenSerialSocket)+",logappend=on,logfile="+filepath.Join(dir, consoleFile),
			"-serial", "chardev:debvisor-tty",
			"-chardev", socket(xenAgentChardev, xenAgentSocket),
			"-device", "virtio-serial-pci,max_ports=2,vectors=0",
			"-device", "virtserialport,chardev="+xenAgentChardev+",name="+agentChannel)
	}
	out := &xenArgumentsXML{XMLName: xml.Name{Space: xenNamespace, Local: "commandline"}}
	for _, value := range values {
		out.All = append(out.All, argumentXML{Value: value})
	}
	return out
}

// xenBootOrder orders the kinds of devices; Xen's firmware tries the first device of each.
func xenBootOrder(spec plugins.DomainSpec) []bootDeviceXML {
	if !spec.Ordered() {
		return []bootDeviceXML{{"hd"}, {"cdrom"}}
	}
	kinds := map[int]bootDeviceXML{}
	for _, d := range spec.Disks {
		kinds[d.BootOrder] = bootDeviceXML{"hd"}
	}
	for _, c := range spec.CDROMs {
		kinds[c.BootOrder] = bootDeviceXML{"cdrom"}
	}
	for _, n := range spec.NICs {
		kinds[n.BootOrder] = bootDeviceXML{"network"}
	}
	var out []bootDeviceXML
	for _, order := range slices.Sorted(maps.Keys(kinds)) {
		if order > 0 && !slices.Contains(out, kinds[order]) {
			out = append(out, kinds[order])
		}
	}
	return out
}
