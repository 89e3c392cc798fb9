package vmsource

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// optionsMax limits the options of a Proxmox VE configuration.
const optionsMax = 1024

var (
	optionLine     = regexp.MustCompile(`^([a-z][a-z0-9_-]*):\s*(.*)$`)
	deviceKey      = regexp.MustCompile(`^(ide|sata|scsi|virtio|net)([0-9]{1,2})$`)
	cloudInitDrive = regexp.MustCompile(`(:|vm-[0-9]+-)cloudinit(\.[a-z0-9]+)?$`)
	volumeID       = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9._-]*:[^\s\\]+$`)
)

// proxmox converts a qm.conf(5). Each option is removed when it has been read, so that the rest can be reported.
type proxmox struct {
	*Source
	Disks   map[string]string
	file    string
	options map[string]string
	users   map[string]string // disks by their file
}

func (s *Source) readProxmox(file, text string, o Options) error {
	p := &proxmox{Source: s, Disks: o.Disks, file: file, options: map[string]string{}, users: map[string]string{}}
	if err := p.parse(text); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(o.Disks)) {
		if m := deviceKey.FindStringSubmatch(key); m == nil || m[1] == "net" || p.options[key] == "" {
			return refuse(file, "has no disk %.40q", key)
		}
	}
	if err := p.readCPUAndMemory(); err != nil {
		return err
	}
	p.readSettings()
	for _, bus := range []string{"virtio", "scsi", "sata", "ide", "net"} {
		for i := range 32 {
			if err := p.readDevice(bus, fmt.Sprint(bus, i)); err != nil {
				return err
			}
		}
	}
	p.readBootOrder()
	p.reportRest()
	return nil
}

func (p *proxmox) parse(text string) error {
	var comments, sections []string
	for i, line := range strings.Split(api.UnixLines(text), "\n") {
		m := optionLine.FindStringSubmatch(strings.TrimSpace(line))
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "["):
			sections = append(sections, strings.Trim(line, "[]"))
		case line == "", len(sections) > 0, strings.HasPrefix(line, "#qmdump#"), strings.HasPrefix(line, "#vzdump#"):
		case line[0] == '#':
			comments = append(comments, line[1:])
		case m == nil:
			return refuse(p.file, "is not an OVA, OVF or Proxmox VE configuration: line %d is not KEY: VALUE", i+1)
		case len(p.options) == optionsMax:
			return refuse(p.file, "has too many options").Allow("at most %d", optionsMax)
		default:
			p.options[m[1]] = m[2]
		}
	}
	switch arch := p.take("arch"); {
	case len(p.options) == 0:
		return refuse(p.file, "describes no VM")
	case p.options["rootfs"] != "":
		return refuse(p.file, "describes an LXC container; only VMs can be imported")
	case !slices.Contains([]string{"", "seabios", "ovmf"}, p.options["bios"]):
		return refuse(p.file, "has the invalid bios %.40q", p.options["bios"]).Allow("seabios or ovmf")
	case arch != "" && arch != "x86_64":
		return refuse(p.file, "has the architecture %.40q", arch).Allow("x86_64")
	}
	description := cmp.Or(p.take("description"), strings.Join(comments, "\n"))
	if unescaped, err := url.PathUnescape(description); err == nil {
		description = unescaped
	}
	p.describe(description)
	if sections = slices.DeleteFunc(sections, func(s string) bool { return strings.HasPrefix(s, "special:") }); len(sections) > 0 {
		p.Note(Dropped, "snapshots and pending changes", "%s", strings.Join(sections, ", "))
	}
	return nil
}

func (p *proxmox) take(key string) string {
	value := p.options[key]
	delete(p.options, key)
	return value
}

// properties splits "VALUE,KEY=VALUE,...". A value without a key gets the key first.
func properties(text, first string) map[string]string {
	out := map[string]string{}
	for part := range strings.SplitSeq(text, ",") {
		if key, value, ok := strings.Cut(strings.TrimSpace(part), "="); ok {
			out[key] = value
		} else if key != "" {
			out[first] = key
		}
	}
	return out
}

func isOn(value string) bool { return slices.Contains([]string{"1", "on", "yes", "true"}, value) }

func (p *proxmox) readCPUAndMemory() error {
	p.options["memory"] = properties(p.options["memory"], "current")["current"]
	values := map[string]int{"sockets": 1, "cores": 1, "vcpus": 0, "memory": 512}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if text := p.take(key); text != "" {
			n, err := strconv.ParseUint(text, 10, 26)
			if err != nil {
				return refuse(p.file, "has the invalid %s %.40q", key, text)
			}
			values[key] = int(n)
		}
	}
	vm := &p.VM
	vm.MemoryBytes = int64(values["memory"]) * api.MiB
	vm.CPUs = values["sockets"] * values["cores"]
	if values["sockets"] > 1 {
		vm.CPUTopology = api.CPUTopology{Sockets: values["sockets"], Cores: values["cores"], Threads: 1}
	}
	if n := values["vcpus"]; n > 0 && n < vm.CPUs {
		vm.CPUs, vm.CPUsMax = n, vm.CPUs
	}
	cpu := properties(p.take("cpu"), "cputype")
	switch model := cpu["cputype"]; model {
	case api.CPUHost, api.CPULevel2, api.CPULevel3, api.CPULevel4:
		vm.CPUModel = model
		p.Note(Kept, "CPU model", "%s", model)
	default:
		p.Note(Changed, "CPU model", "%s becomes the cluster's baseline", cmp.Or(model, "kvm64"))
	}
	p.dropProperties("cpu", cpu, "cputype")
	return nil
}

func (p *proxmox) readSettings() {
	vm := &p.VM
	vm.Name = Name(cmp.Or(p.take("name"), "vm-"+strings.TrimSuffix(filepath.Base(p.file), ".conf")))
	if !strings.Contains(properties(p.take("machine"), "type")["type"], "q35") {
		vm.Machine = api.MachineI440FX
	}
	if strings.HasPrefix(p.take("ostype"), "w") {
		vm.OS = api.OSWindows
	}
	if efi := properties(p.take("efidisk0"), "file"); p.take("bios") == "ovmf" {
		if vm.Firmware = "uefi"; isOn(efi["pre-enrolled-keys"]) {
			vm.SecureBoot = api.On
		}
	}
	vm.TPM, vm.Protected = p.take("tpmstate0") != "", isOn(p.take("protection"))
	if vga := properties(p.take("vga"), "type")["type"]; vga != "" && vga != "std" {
		p.Note(Changed, "vga", "%s becomes a standard VGA adapter", vga)
	}
	for _, tag := range strings.FieldsFunc(p.take("tags"), func(c rune) bool { return c == ';' || c == ',' || c == ' ' }) {
		if vm.Labels == nil {
			vm.Labels = map[string]string{}
		}
		if key := Name(tag); key != "" && key != api.ManagedLabel && len(vm.Labels) < api.LabelsMax {
			vm.Labels[key] = "true"
			p.Note(Changed, "tag "+tag, "becomes the label %s=true", key)
		} else {
			p.Note(Dropped, "tag "+tag, "cannot become a label")
		}
	}
}

func (p *proxmox) readDevice(bus, key string) error {
	text := p.take(key)
	props := properties(text, "file")
	volume := cmp.Or(props["file"], props["volume"])
	switch {
	case text == "":
	case bus == "net":
		return p.readNIC(key, properties(text, "model"))
	case cloudInitDrive.MatchString(volume):
		p.Note(Dropped, key, "cloud-init drive; the guest keeps its current configuration")
	case props["media"] == "cdrom" || volume == "none" || volume == "cdrom":
		if p.addCDROM(key, bus == api.BusIDE); volume != "none" {
			p.Note(Dropped, key, "its ISO %s; upload it with debvisor image create", volume)
		}
	case p.Disks[key] == NoDisk:
		p.Note(Dropped, "disk "+key, "as requested")
	case p.Disks[key] == "" && !volumeID.MatchString(volume):
		p.Note(Dropped, "disk "+key, "is the host path %s; to copy it, add --disk %s=PATH", volume, key)
	default:
		return p.readDisk(bus, key, volume, props)
	}
	return nil
}

func (p *proxmox) readDisk(bus, key, volume string, props map[string]string) error {
	d, was := api.Disk{Name: key, Bus: bus, Serial: props["serial"], ReadOnly: isOn(props["ro"])}, ""
	switch controller := cmp.Or(p.options["scsihw"], "lsi"); {
	case bus == "scsi" && !strings.HasPrefix(controller, "virtio") && !d.ReadOnly:
		d.Bus, was = "sata", controller
	case bus == api.BusIDE && p.VM.Machine != api.MachineI440FX: // on q35 these are ports of the SATA controller
		d.Bus = "sata"
	}
	read := []string{"file", "volume", "size", "format", "media", "serial", "ro", "discard"}
	if !isOn(props["discard"]) {
		d.Discard = "ignore"
	}
	if cache := props["cache"]; cache == "none" || cache == "writeback" || cache == "writethrough" {
		d.Cache, read = cache, append(read, "cache")
	}
	name := cmp.Or(p.Disks[key], p.findVolume(key, volume))
	if other := p.users[filepath.Clean(name)]; other != "" {
		return refuse("disk "+key, "would get the file of disk %s, %s", other, name).Do("name each file with --disk DEVICE=PATH")
	}
	if p.users[filepath.Clean(name)] = key; name == "" {
		return refuse("disk "+key, "(%s) is not next to the configuration", api.CleanText(volume, 255)).
			Do("copy it there, or name its file with --disk %s=PATH; to omit it, use --disk %s=%s", key, key, NoDisk)
	}
	f, err := p.folder.open(name)
	if err != nil {
		return fmt.Errorf("disk %s: %w", key, err)
	}
	// The guest controls the content of a raw disk, so that must not decide the format.
	detected := []string{".qcow2", ".vmdk", ".vdi", ".vhdx", ".gz", ".zst", ".xz", ".bz2"}
	if !slices.Contains(detected, strings.ToLower(filepath.Ext(name))) && props["format"] != api.FormatQCOW2 {
		f.Format = api.FormatRaw
	}
	if size, err := api.ParseSize(props["size"] + "iB"); err == nil && f.Format == api.FormatRaw && f.Size() < size {
		return refuse(name, "has %s, but disk %s has %s", api.FormatSize(f.Size()), key, api.FormatSize(size)).
			Do("copy it again; if it is not raw, give it the extension of its format, e.g. .qcow2")
	}
	p.dropProperties("disk "+key, props, read...)
	return p.addDisk(d, was, f)
}

// findVolume returns the path of a volume such as local-lvm:vm-100-disk-0 or local:100/vm-100-disk-0.qcow2, or "".
func (p *proxmox) findVolume(key, volume string) string {
	_, name, _ := strings.Cut(volume, ":")
	name = path.Base(name)
	if !volumeID.MatchString(volume) || !strings.HasPrefix(name, "vm-") && !strings.HasPrefix(name, "base-") {
		return "" // a configuration from elsewhere must not choose which files are uploaded
	}
	stem := strings.TrimSuffix(name, path.Ext(name))
	extracted := "disk-drive-" + key + ".raw" // by vma extract
	for _, candidate := range []string{name, stem + ".raw", stem + ".qcow2", stem + ".vmdk", stem + ".img", extracted} {
		if p.folder.has(candidate) {
			return candidate
		}
	}
	return ""
}

func (p *proxmox) readNIC(key string, props map[string]string) error {
	n, read := api.NIC{Model: props["model"], MAC: props["macaddr"]}, []string{"model", "macaddr", "bridge", "tag", "link_down", "mtu"}
	for name, value := range props {
		if strings.Count(value, ":") == 5 && name != "macaddr" { // virtio=MAC
			n.Model, n.MAC, read = name, value, append(read, name)
		}
	}
	if isOn(props["link_down"]) {
		n.Link = api.LinkDown
	}
	if mtu, _ := strconv.Atoi(props["mtu"]); mtu > 1 { // 1 means the bridge's
		n.MTU = mtu
	}
	vlan, err := strconv.ParseUint(cmp.Or(props["tag"], "0"), 10, 12)
	if err != nil {
		return refuse(p.file, "has the invalid VLAN tag %.40q on %s", props["tag"], key)
	}
	p.addNIC(n, Network{NIC: key, Name: cmp.Or(props["bridge"], "user"), VLAN: int(vlan)})
	p.dropProperties("NIC "+key, props, read...)
	return nil
}

// dropProperties reports the properties that were not read, and are not switched off.
func (p *proxmox) dropProperties(item string, props map[string]string, read ...string) {
	rest := slices.DeleteFunc(slices.Sorted(maps.Keys(props)), func(k string) bool {
		return slices.Contains(read, k) || props[k] == "0" && k != "backup"
	})
	if len(rest) > 0 {
		p.Note(Dropped, item, "options %s", strings.Join(rest, ", "))
	}
}

func (p *proxmox) readBootOrder() {
	var order []string
	boot, bootDisk := properties(p.take("boot"), "legacy"), p.take("bootdisk")
	if devices := boot["order"]; devices != "" {
		for _, name := range strings.FieldsFunc(devices, func(c rune) bool { return c == ';' }) {
			p.boot("", strings.TrimSpace(name), &order)
		}
	} else {
		for _, letter := range cmp.Or(boot["legacy"], "cdn") {
			if kind := map[rune]string{'c': "disk", 'd': "cdrom", 'n': "net"}[letter]; kind != "" {
				p.boot(kind, map[string]string{"disk": bootDisk}[kind], &order)
			}
		}
	}
	p.noteBoot(order)
}

// reportRest names the options that were not read. Their values are not shown: some are passwords.
func (p *proxmox) reportRest() {
	const cloudInit = "cloud-init setting"
	reasons := map[string]string{
		"hostpci": "PCI passthrough needs a device pool", "usb": "USB passthrough needs a device pool", "audio": "sound is not supported",
		"unused": "unused disk", "virtiofs": "shared directories are not supported", "args": "QEMU arguments are not supported",
		"smbios": "the VM gets a new UUID, so Windows may need to be activated again", "vmstate": "saved memory; the guest boots instead",
		"onboot": "a VM that was running starts with its node", "startup": "use priority and group", "template": "becomes an ordinary VM",
		"ciuser": cloudInit, "cipassword": cloudInit, "citype": cloudInit, "cicustom": cloudInit, "ciupgrade": cloudInit,
		"balloon":  "the guest keeps all its memory",
		"ipconfig": cloudInit, "sshkeys": cloudInit, "nameserver": cloudInit, "searchdomain": cloudInit,
	}
	// Bookkeeping, and devices that every VM has.
	silent := []string{"digest", "meta", "parent", "vmgenid", "scsihw", "agent", "serial0", "rng0", "tablet", "hotplug"}
	for _, key := range slices.Sorted(maps.Keys(p.options)) {
		if !slices.Contains(silent, key) && (p.options[key] != "0" || key == "kvm" || key == "acpi" || key == "localtime") {
			p.Note(Dropped, key, "%s", cmp.Or(reasons[strings.TrimRight(key, "0123456789")], "has no equivalent"))
		}
	}
}
