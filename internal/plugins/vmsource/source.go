// Package vmsource reads the VMs of other hypervisors: OVA and OVF packages, and Proxmox VE configuration files. It
// unpacks nothing and writes no file; disks are read where they are.
package vmsource

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/imagefile"
)

// DescriptorBytesMax limits an OVF descriptor, its manifest, and a Proxmox VE configuration file.
const DescriptorBytesMax = 4 << 20

// What becomes of a setting or device.
const (
	Kept    = "kept"
	Changed = "changed"
	Dropped = "dropped"
)

// NoDisk, given as the file of a disk, drops that disk.
const NoDisk = "none"

// Finding says what becomes of one setting or device.
type Finding struct {
	Outcome string `json:"outcome"`
	Item    string `json:"item"`
	Detail  string `json:"detail"`
}

// Network is what a NIC was connected to.
type Network struct {
	NIC  string // e.g. net0
	Name string // port group, or bridge
	VLAN int
}

// String is the name by which users map the network, e.g. vmbr0.20.
func (n Network) String() string {
	if n.VLAN != 0 {
		return fmt.Sprintf("%s.%d", n.Name, n.VLAN)
	}
	return n.Name
}

// Options say where the disks of a Proxmox VE VM are.
type Options struct {
	DiskDir string                              // default: the directory of the configuration file
	Disks   map[string]string                   // files by device, e.g. scsi0; or NoDisk
	Locate  func(volume string) (string, error) // finds a volume that is not in DiskDir; may be nil
}

// Source is a VM that can be imported. The caller closes it.
type Source struct {
	VM       api.VM           // off; its disks name no image and its NICs no network
	Files    map[string]*File // by the name of the disk; a blank disk has none
	Networks []Network        // in the order of VM.NICs
	Findings []Finding

	listed []*File // in the manifest
	open   []io.Closer
}

// Open reads the VM in an .ova, .ovf or Proxmox VE configuration file. The content decides which it is.
func Open(path string, o Options) (*Source, error) {
	s := &Source{VM: api.VM{Power: api.PowerOff, Firmware: "bios", CPUs: 1}, Files: map[string]*File{}}
	if err := s.read(path, o); err != nil {
		s.Close()
		return nil, err
	}
	s.finish()
	return s, nil
}

func (s *Source) read(path string, o Options) error {
	f, err := s.openFile(path)
	if err != nil {
		return err
	}
	head := make([]byte, 512)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s: %w", path, err)
	}
	isTar, text := bytes.HasPrefix(head[257:], []byte("ustar")), ""
	switch {
	case bytes.HasPrefix(head, []byte("VMA\x00")), strings.Contains(filepath.Base(path), ".vma."):
		return refuse(path, "is a Proxmox VE backup").Do("unpack it with vma extract, then import its qemu-server.conf")
	case !isTar && bytes.IndexByte(head[:min(f.Size(), 512)], 0) >= 0 && head[0] < 0xfe && head[0] != 0x1f: // not UTF-16 or gzip
		return refuse(path, "is not an OVA, OVF or Proxmox VE configuration").
			Do("to import a disk, run debvisor image create NAME --file FILE, then debvisor vm create NAME --image NAME")
	case !isTar:
		if text, err = f.text(); err != nil {
			return err
		}
	}
	isOVF := strings.HasPrefix(strings.TrimSpace(text), "<")
	switch {
	case !isTar && !isOVF:
		return s.readProxmox(path, text, o)
	case o.DiskDir != "" || len(o.Disks) > 0:
		return refuse(path, "is an OVF package, which names its own disks").Do("omit --disk and --disk-dir")
	case isTar:
		return s.readOVA(f)
	}
	return s.readOVFDirectory(path, f)
}

// Close closes the files of the VM.
func (s *Source) Close() {
	for _, f := range s.open {
		_ = f.Close() // they were only read
	}
}

// openFile opens a file or block device that the user named.
func (s *Source) openFile(path string) (*File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if mode := info.Mode(); !mode.IsRegular() && mode.Type() != os.ModeDevice {
		return nil, refuse(path, "is not a regular file or block device")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return s.keep(path, f)
}

func (s *Source) keep(name string, f *os.File) (*File, error) {
	s.open = append(s.open, f)
	size, err := f.Seek(0, io.SeekEnd)
	return &File{Name: name, SectionReader: io.NewSectionReader(f, 0, size)}, err
}

func refuse(file, format string, args ...any) *api.Error {
	return api.Errorf(api.CodeInvalid, "%s %s", api.CleanText(file, 255), fmt.Sprintf(format, args...))
}

// about makes an error whose message continues a file's name into a sentence.
func about(file string, err error) error {
	if api.CodeOf(err) != api.CodeInvalid {
		return fmt.Errorf("read %s: %w", file, err)
	}
	e := api.AsError(err)
	e.Message, e.Field = api.CleanText(file, 255)+" "+e.Message, ""
	return e
}

// Note adds a finding.
func (s *Source) Note(outcome, item, format string, args ...any) {
	s.Findings = append(s.Findings, Finding{outcome, api.CleanText(item, 80), api.CleanText(fmt.Sprintf(format, args...), 255)})
}

// Name turns text into the name of an object; it is empty if nothing is usable.
func Name(text string) string {
	words := strings.FieldsFunc(strings.ToLower(text), func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') })
	name := strings.Join(words, "-")
	return strings.TrimRight(name[:min(len(name), api.NameLengthMax)], "-")
}

func (s *Source) describe(text string) {
	lines := strings.Split(api.UnixLines(strings.TrimSpace(text)), "\n")
	for i := range lines {
		lines[i] = api.CleanText(lines[i], api.TextLengthMax)
	}
	if s.VM.Description = strings.Join(lines, "\n"); len(s.VM.Description) > api.TextLengthMax {
		s.VM.Description = strings.ToValidUTF8(s.VM.Description[:api.TextLengthMax], "")
		s.Note(Changed, "description", "shortened to %d bytes", api.TextLengthMax)
	}
}

// addDisk adds a disk of at least sizeBytes. f is nil for a blank disk. was names its controller if the bus differs from that.
func (s *Source) addDisk(d api.Disk, was string, f *File) error {
	content := "blank"
	if f != nil {
		size, err := f.inspect()
		if err != nil {
			return about(f.Name, err)
		}
		if s.Files[d.Name], content = f, "from "+f.Name; size == 0 {
			d.SizeBytes = 0 // the image decides
		} else {
			d.SizeBytes = max(d.SizeBytes, size, api.VolumeSizeMin)
		}
	}
	if d.SizeBytes > api.ImageSizeMax {
		return refuse("disk "+d.Name, "unpacks to %s", api.FormatSize(d.SizeBytes)).Allow("at most %s", api.FormatSize(api.ImageSizeMax))
	}
	if d.SizeBytes > 0 {
		content = api.FormatSize(d.SizeBytes) + ", " + content
	}
	s.Note(Kept, "disk "+d.Name, "%s", content)
	if was != "" {
		s.Note(Changed, "disk "+d.Name, "controller %s becomes %s", was, d.Bus)
	}
	s.VM.Disks = append(s.VM.Disks, d)
	return nil
}

func (s *Source) addCDROM(name string, onIDE bool) {
	if len(s.VM.CDROMs) == api.CDROMsMax {
		s.Note(Dropped, "CD-ROM "+name, "a VM has at most %d drives", api.CDROMsMax)
		return
	}
	drive := api.CDROM{Name: name}
	if onIDE && s.VM.Machine == api.MachineI440FX {
		drive.Bus = api.BusIDE
	}
	s.VM.CDROMs = append(s.VM.CDROMs, drive)
	s.Note(Kept, "CD-ROM "+name, "empty")
}

func (s *Source) addNIC(n api.NIC, network Network) {
	model := strings.ToLower(n.Model)
	n.MAC, n.Model = input.MAC(n.MAC), model
	switch {
	case model == api.NICVirtio, model == api.NICE1000, model == api.NICE1000PCI, model == api.NICRTL:
	case strings.HasPrefix(model, "e1000"), strings.HasPrefix(model, "8254"):
		n.Model = api.NICE1000PCI
	case strings.HasPrefix(model, "virtio"):
		n.Model = api.NICVirtio
	default:
		n.Model = api.NICE1000
		s.Note(Changed, "NIC "+network.NIC, "model %s becomes %s", cmp.Or(model, "unknown"), n.Model)
	}
	s.VM.NICs, s.Networks = append(s.VM.NICs, n), append(s.Networks, network)
}

// boot appends the devices of a kind (disk, cdrom or net) to the boot order: the one with the name, or all without a name.
func (s *Source) boot(kind, name string, order *[]string) {
	add := func(deviceKind, device string, position *int) {
		if (kind == "" || kind == deviceKind) && (name == "" || name == device) && *position == 0 && len(*order) < api.BootOrderMax {
			*order = append(*order, device)
			*position = len(*order)
		}
	}
	for i := range s.VM.Disks {
		add("disk", s.VM.Disks[i].Name, &s.VM.Disks[i].BootOrder)
	}
	for i := range s.VM.CDROMs {
		add("cdrom", s.VM.CDROMs[i].Name, &s.VM.CDROMs[i].BootOrder)
	}
	for i := range s.VM.NICs {
		add("net", s.Networks[i].NIC, &s.VM.NICs[i].BootOrder)
	}
}

func (s *Source) noteBoot(order []string) {
	if len(order) > 0 {
		s.Note(Kept, "boot order", "%s", strings.Join(order, ", "))
	}
}

// finish reports the settings that all formats share, and states them so that the defaults for Windows do not change them.
func (s *Source) finish() {
	vm := &s.VM
	if vm.Video = api.VideoVGA; vm.SecureBoot == api.On && vm.Machine == api.MachineI440FX {
		vm.SecureBoot = api.Off
		s.Note(Dropped, "Secure Boot", "requires machine q35, but the VM uses i440fx")
	}
	switch {
	case vm.TPM:
		s.Note(Changed, "TPM", "starts empty; suspend BitLocker or have the recovery key ready")
	case vm.OS == api.OSWindows && vm.SecureBoot == api.On:
		s.Note(Changed, "TPM", "added, as for every Windows VM with Secure Boot")
	}
	if vm.Firmware == "uefi" {
		vm.SecureBoot = cmp.Or(vm.SecureBoot, api.Off)
		s.Note(Dropped, "UEFI variables", `the guest must boot from \EFI\BOOT\BOOTX64.EFI or Windows Boot Manager`)
	}
	if vm.SecureBoot == api.On {
		s.Note(Changed, "Secure Boot keys", "replaced by Microsoft's 2011 and 2023 certificates; enroll your own keys and MOKs again")
	}
	firmware := map[string]string{"": "BIOS", api.Off: "UEFI", api.On: "UEFI with Secure Boot"}[vm.SecureBoot]
	s.Findings = slices.Insert(s.Findings, 0,
		Finding{Kept, "CPUs and memory", fmt.Sprintf("%d vCPUs, %s", vm.CPUs, api.FormatSize(vm.MemoryBytes))},
		Finding{Kept, "firmware", firmware})
	if vm.OS == api.OSWindows {
		s.Note(Kept, "operating system", "Windows")
	}
}

// inspect returns the size of the disk in the file, or 0 if that is only known after unpacking.
func (f *File) inspect() (int64, error) {
	if f.Format == api.FormatRaw {
		return f.Size(), nil
	}
	found, err := imagefile.Open(f.Reader())
	if err != nil {
		return 0, err
	}
	defer found.Close()
	switch {
	case found.Unchanged():
		f.Format = found.Format
		return plugins.InspectImage(f, f.Size(), f.Format)
	case found.Compression != "":
		return 0, nil
	}
	if err := imagefile.CheckForeign(f, f.Size(), found.Format); err != nil || found.Format != imagefile.FormatVMDK {
		return 0, err
	}
	var sectors [8]byte
	if _, err := f.ReadAt(sectors[:], 12); err != nil {
		return 0, err
	}
	return int64(min(binary.LittleEndian.Uint64(sectors[:]), 1<<53)) * 512, nil
}
