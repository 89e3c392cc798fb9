package libvirt

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// What becomes of an element of a definition that others wrote. One that none
// of the lists below has is refused: the guest may need it.
const (
	fateRead  = "read"  // a VM says the same, or the cluster does
	fateQuiet = "quiet" // of no concern to the guest
	fateNoted = "noted" // the guest goes without it from its next start on
)

func domainFates() map[string]string {
	return fates("name uuid metadata memory currentMemory vcpu os features cpu clock devices",
		"title description resource seclabel pm on_poweroff on_reboot on_crash vcpus",
		"cputune blkiotune memtune iothreads iothreadids defaultiothread perf")
}

func deviceFates() map[string]string {
	return fates("disk interface channel rng tpm graphics video serial controller",
		"emulator input audio hub console memballoon",
		"sound watchdog redirdev redirfilter panic smartcard")
}

func diskFates() map[string]string {
	return fates("driver source target serial readonly iotune boot backingStore", "address alias", "wwn vendor product")
}

func interfaceFates() map[string]string {
	return fates("mac source model mtu link boot", "target alias address", "driver bandwidth rom coalesce tune")
}

func fates(read, quiet, noted string) map[string]string {
	out := map[string]string{}
	for fate, names := range map[string]string{fateRead: read, fateQuiet: quiet, fateNoted: noted} {
		for _, name := range strings.Fields(names) {
			out[name] = fate
		}
	}
	return out
}

// foreignReader describes a domain of others as a VM, and notes what a VM does
// not say.
type foreignReader struct {
	guest    plugins.ForeignGuest
	typed    *domainXML
	arch     string // that this machine's guests have
	virtType string
}

// readForeign describes a definition. What leads outside of it, such as files,
// is not looked at.
func readForeign(text, arch, virtType string) (plugins.ForeignGuest, error) {
	d, err := parseElement(text)
	if err != nil {
		return plugins.ForeignGuest{}, err
	}
	typed, err := decodeDomain(text)
	if err != nil {
		return plugins.ForeignGuest{}, err
	}
	r := &foreignReader{typed: typed, arch: arch, virtType: virtType}
	r.guest.ID, r.guest.Name = typed.UUID, typed.Name
	r.guest.VM.ID = typed.UUID
	if typed.isXen() {
		r.translateXen(d)
	}
	r.readHardware(d)
	r.sift("", d, domainFates())
	r.readSystem(d)
	r.readCPU(d)
	if devices := d.child("devices"); devices != nil {
		r.sift("devices.", devices, deviceFates())
		disks := r.readDisks(devices)
		r.readNICs(devices)
		r.readBootOrder(d, disks)
		r.readDevices(devices)
	}
	return r.guest, nil
}

func (r *foreignReader) refuse(field, format string, args ...any) *api.Error {
	e := api.Errorf(api.CodeConflict, format, args...).At(field)
	e.Message = api.CleanText(e.Message, api.TextLengthMax)
	r.guest.Refusals = append(r.guest.Refusals, e)
	return e
}

func (r *foreignReader) note(format string, args ...any) {
	if len(r.guest.Changes) < api.AdoptionChangesMax {
		r.guest.Changes = append(r.guest.Changes, api.CleanText(fmt.Sprintf(format, args...), api.TextLengthMax))
	}
}

// sift refuses and notes the children of an element by their fate.
func (r *foreignReader) sift(at string, e *element, known map[string]string) {
	seen := map[string]bool{}
	for _, c := range e.Children {
		name := c.XMLName.Local
		if seen[name] {
			continue
		}
		switch known[name] {
		case fateRead, fateQuiet:
		case fateNoted:
			r.note("%s%s: is not supported and will be removed", at, name)
		default:
			_ = r.refuse(at+name, "is not supported by debvisor").Do("remove it with virsh edit, then stop and start the domain")
		}
		seen[name] = true
	}
}

func (r *foreignReader) readSystem(d *element) {
	vm, is := &r.guest.VM, r.typed
	if is.Type != r.virtType {
		_ = r.refuse("type", "is %q, but VMs on this node use type %q", is.Type, r.virtType)
	}
	if t := is.OS.Type; t.Value != "hvm" && !is.isXen() || t.Arch != "" && t.Arch != r.arch {
		r.refuse("os.type", "is %q for %q", t.Value, t.Arch).Allow("hvm for %s", r.arch)
	}
	switch kind := is.OS.Type.Machine; {
	case is.isXen():
	case strings.Contains(kind, "q35"):
		vm.Machine = api.MachineQ35
	case kind == "pc" || strings.HasPrefix(kind, "pc-i440fx"):
		vm.Machine = api.MachineI440FX
	default:
		_ = r.refuse("os.type.machine", "invalid value %q", kind).Allow("a q35 or i440fx machine type")
	}
	vm.MemoryBytes = is.Memory.kib() * api.KiB
	if c := is.CurrentMemory; c != nil && c.kib() < is.Memory.kib() {
		vm.MemoryMax, vm.MemoryBytes = vm.MemoryBytes, c.kib()*api.KiB
	}
	vm.CPUs = is.VCPU.Value
	if is.VCPU.Current > 0 && is.VCPU.Current < is.VCPU.Value {
		vm.CPUs = is.VCPU.Current
		if vm.Supports(api.CapHotplug) {
			vm.CPUsMax = is.VCPU.Value
		}
	}
	r.readBoot(d)
	r.readOS(d)
	if d.child("features", "acpi") == nil && is.hvm() {
		r.note("features.acpi: changes from off to on")
	}
	if f := d.child("features"); f != nil {
		r.readFeatures(f)
	}
}

func (r *foreignReader) readBoot(d *element) {
	os := r.typed.OS
	r.readFirmware(d)
	if os.Kernel != "" {
		r.guest.VM.Boot = &api.DirectBoot{Args: os.Cmdline}
		r.guest.Boot = plugins.BootSpec{Kernel: os.Kernel, Initrd: os.Initrd, Args: os.Cmdline}
	}
	if e := d.child("os"); e != nil {
		r.siftSystem(e)
	}
}

func (r *foreignReader) siftSystem(e *element) {
	for _, c := range e.Children {
		switch c.XMLName.Local {
		case "type", "loader", "nvram", "kernel", "initrd", "cmdline", "firmware", "bootmenu", "bios", "boot":
		default:
			_ = r.refuse("os."+c.XMLName.Local, "is not supported by debvisor")
		}
	}
}

func (r *foreignReader) readCPU(d *element) {
	vm, c := &r.guest.VM, r.typed.CPU
	e := d.child("cpu")
	if r.typed.isXen() {
		if e != nil && len(e.Children) > 0 {
			r.note("cpu: its features and topology change to Xen's defaults")
		}
		return
	}
	if c == nil || e == nil {
		r.note("cpu: changes from the hypervisor's default to the cluster baseline")
		return
	}
	switch {
	case c.Mode == "host-passthrough" || c.Mode == hostModel || c.Mode == maximum:
		vm.CPUModel = api.CPUHost
	case c.Model != nil && c.Model.Value != "":
		vm.CPUModel = c.Model.Value
		if len(c.Features) > 0 {
			r.note("cpu: changes from %s with %d individual features to plain %s", c.Model.Value, len(c.Features), c.Model.Value)
		}
	}
	if t := c.Topology; t != nil {
		vm.CPUTopology = api.CPUTopology{Sockets: t.Sockets, Cores: t.Cores * max(t.Dies, 1), Threads: t.Threads}
		if t.Dies > 1 {
			r.note("cpu.topology: the cores of %d dies are merged into one die", t.Dies)
		}
	}
	for _, part := range e.Children {
		switch name := part.XMLName.Local; name {
		case "model", "topology", "feature", "vendor":
		case "numa":
			_ = r.refuse("cpu.numa", "is not supported by debvisor")
		default:
			r.note("cpu.%s: is not supported and will be removed", name)
		}
	}
}

// readDisks reads the disks in the order in which they will be numbered, and returns them with the drives.
func (r *foreignReader) readDisks(devices *element) []foreignDisk {
	var disks []foreignDisk
	for _, c := range devices.Children {
		if c.XMLName.Local == "disk" {
			disks = append(disks, foreignDisk{c, r.typed.Devices.Disks[len(disks)]})
		}
	}
	for _, d := range guestOrder(disks) {
		if d.removable() {
			r.note("%s %s: the drive will be removed; add one with: debvisor vm cdrom", d.x.Device, d.x.Target.Dev)
			continue
		}
		r.readDisk(d.e, d.x)
	}
	return disks
}

func (r *foreignReader) readDisk(e *element, x diskXML) {
	dev := x.Target.Dev
	at := "devices.disk " + dev
	r.sift(at+".", e, diskFates())
	isFile := x.Device == "disk" && (x.Type == "file" && x.path() != "" || x.volume() != "")
	if model := e.value("model"); model != "" && model != "virtio" && model != "virtio-non-transitional" {
		_ = r.refuse(at+".model", "is %s, which a guest with old drivers may need to boot", model).Allow("virtio")
	}
	if !isFile {
		_ = r.refuse(at, "is of type %s and device %s", x.Type, x.Device).Allow("a file-backed disk").
			Do("copy it into a file and change the domain: qemu-img convert")
	}
	if b := e.child("backingStore", "source"); b != nil {
		_ = r.refuse(at, "has a backing file").Do("flatten it: virsh blockpull %s %s --wait", r.typed.Name, dev)
	}
	if s := e.child("source"); s != nil {
		r.sift(at+".source.", s, fates("", "seclabel privateData", ""))
	}
	switch x.Target.Bus {
	case "virtio", "sata":
	case api.BusIDE:
		if r.guest.VM.Machine != api.MachineI440FX {
			_ = r.refuse(at, "is on bus ide, which requires machine i440fx")
		}
	case "scsi":
		if !r.virtioSCSI() {
			r.refuse(at, "is on a SCSI controller that is not virtio-scsi")
		}
	default:
		_ = r.refuse(at, "is on bus %s", x.Target.Bus).Allow("virtio, scsi, sata, ide").
			Do("change its bus, and check that the guest still boots")
	}
	disk := api.Disk{Name: dev, Bus: x.Target.Bus, ReadOnly: x.ReadOnly != nil}
	r.readDriver(at, e, x, &disk)
	if len(x.Serial) > api.SerialLengthMax {
		r.refuse(at+".serial", "has %d characters", len(x.Serial)).Allow("at most %d", api.SerialLengthMax)
	} else {
		disk.Serial = x.Serial
	}
	if x.Boot != nil {
		disk.BootOrder = x.Boot.Order
	}
	if t := x.IOTune; t != nil {
		disk.IOLimits = api.IOLimits{ReadIOPSMax: t.ReadIOPS, WriteIOPSMax: t.WriteIOPS, ReadBytesPerSecondMax: t.ReadBytes, WriteBytesPerSecondMax: t.WriteBytes}
		for _, c := range e.child("iotune").Children {
			if !slices.Contains([]string{"read_iops_sec", "write_iops_sec", "read_bytes_sec", "write_bytes_sec"}, c.XMLName.Local) {
				r.note("disk %s: the limit %s will be removed", dev, c.XMLName.Local)
			}
		}
	}
	var file plugins.Source // empty for a disk that was refused above
	if isFile && x.Driver != nil && plugins.CheckFormat(x.Driver.Type) == nil {
		file = plugins.Source{Path: x.path(), Format: x.Driver.Type}
	}
	r.guest.VM.Disks = append(r.guest.VM.Disks, disk)
	r.guest.Files = append(r.guest.Files, file)
}

func (r *foreignReader) virtioSCSI() bool {
	return !slices.ContainsFunc(r.typed.Devices.Controllers, func(c controllerXML) bool { return c.Type == "scsi" && c.Model != "virtio-scsi" })
}

// readDriver reads the properties of a disk. What is not said is what QEMU does
// then.
func (r *foreignReader) readDriver(at string, e *element, x diskXML, disk *api.Disk) {
	if x.Driver == nil || x.Driver.Type != api.FormatQCOW2 && x.Driver.Type != api.FormatRaw {
		_ = r.refuse(at+".driver", "has an unsupported format").Allow("qcow2, raw")
		return
	}
	disk.Cache, disk.Discard = cmp.Or(x.Driver.Cache, "writeback"), cmp.Or(x.Driver.Discard, "ignore")
	switch disk.Cache {
	case "none", "writeback", "writethrough":
	case "default":
		disk.Cache = "writeback"
	default:
		r.note("disk %s: cache changes from %s to none", disk.Name, disk.Cache)
		disk.Cache = "none"
	}
	if disk.ReadOnly && disk.Bus == "sata" {
		_ = r.refuse(at, "is read-only on the sata bus")
	}
	for _, a := range e.child("driver").Attrs {
		if !slices.Contains([]string{"name", "type", "cache", "discard"}, a.Name.Local) {
			r.note("disk %s: %s=%s will be removed", disk.Name, a.Name.Local, a.Value)
		}
	}
}

func (r *foreignReader) readNICs(devices *element) {
	n := 0
	for _, e := range devices.Children {
		if e.XMLName.Local != "interface" {
			continue
		}
		x := r.typed.Devices.Interfaces[n]
		at := "devices.interface eth" + strconv.Itoa(n)
		n++
		r.sift(at+".", e, interfaceFates())
		bridge := ""
		if x.Source != nil {
			bridge = x.Source.Bridge
		}
		if x.Type != "bridge" && x.Type != "network" || bridge == "" {
			_ = r.refuse(at, "is of type %s and is not on a known bridge", x.Type).Do("attach it to a bridge")
		}
		nic := api.NIC{MAC: strings.ToLower(x.mac()), BootOrder: 0}
		if x.Model != nil {
			nic.Model = x.Model.Type
		}
		if !slices.Contains(nicModels(), nic.Model) {
			_ = r.refuse(at+".model", "invalid value %q", nic.Model).Allow("%s", strings.Join(nicModels(), ", "))
		}
		if x.MTU != nil {
			nic.MTU = x.MTU.Size
		}
		if x.Link != nil && x.Link.State == "down" {
			nic.Link = api.LinkDown
		}
		if x.Boot != nil {
			nic.BootOrder = x.Boot.Order
		}
		r.guest.VM.NICs = append(r.guest.VM.NICs, nic)
		r.guest.Bridges = append(r.guest.Bridges, bridge)
	}
}

// readDevices reads what a guest has besides. Its serial line is kept, others go.
func (r *foreignReader) readDevices(devices *element) {
	vm, is := &r.guest.VM, r.typed.Devices
	vm.RNG = api.Off
	if is.RNG != nil {
		vm.RNG = api.On
	}
	if t := is.TPM; t != nil {
		vm.TPM = true
		if t.Model != "tpm-crb" && t.Model != "tpm-tis" || t.Backend.Type != "emulator" || t.Backend.Version != "2.0" {
			_ = r.refuse("devices.tpm", "is %s with backend %s, version %s", t.Model, t.Backend.Type, t.Backend.Version).
				Allow("tpm-crb or tpm-tis with backend emulator, version 2.0")
		} else if model := tpmModel(vm.Machine); t.Model != model {
			r.note("tpm: changes from %s to %s and keeps its contents", t.Model, model)
		}
	}
	if devices.child("tpm", "backend", "encryption") != nil || devices.child("tpm", "backend", "source") != nil {
		_ = r.refuse("devices.tpm", "has encrypted state or a custom state path, so the guest would lose its keys")
	}
	vm.Graphics, vm.Video = api.GraphicsNone, api.VideoNone
	if len(is.Graphics) > 0 {
		vm.Graphics, vm.Video = api.GraphicsVNC, api.VideoVGA
		r.note("graphics: changes from %s to vnc, accessible only through debvisor", is.Graphics[0].Type)
	}
	if len(is.Videos) > 0 {
		switch model := is.Videos[0].Model.Type; model {
		case api.VideoVirtio, api.VideoVGA, api.VideoNone:
			vm.Video = model
		default:
			vm.Video = api.VideoVGA
			r.note("video: changes from %s to vga", model)
		}
	}
	if vm.Graphics == api.GraphicsVNC && vm.Video == api.VideoNone {
		vm.Graphics = api.GraphicsNone
	}
	if len(is.Serials) > 1 {
		r.note("serial: only one of %d ports is kept", len(is.Serials))
	}
	for _, c := range is.Channels {
		if c.Target == nil || c.Target.Name != agentChannel {
			r.note("channel: %s will be removed", c.Type)
		}
	}
	for _, c := range devices.Children {
		if name := c.XMLName.Local; name == "controller" {
			if kind := c.attr("type"); kind != nil && !slices.Contains([]string{"pci", "usb", "sata", "ide", "scsi", "virtio-serial", "fdc", "ccid"}, *kind) {
				_ = r.refuse("devices.controller", "is of type %s, which debvisor does not support", *kind)
			}
		}
	}
}
