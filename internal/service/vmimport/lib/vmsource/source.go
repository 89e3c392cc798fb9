// Package vmsource reads the VMs of other hypervisors: OVA and OVF packages, VMware directories, and Proxmox VE backups and
// configuration files. It sees them only through an FS, and reports every setting and file that it does not use.
package vmsource

import (
	"context"
	"fmt"
	"net/netip"
	"path"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/disk"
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
	Hint    string `json:"hint,omitzero"` // the detail without commands and flags; absent: it has none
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

// Options are the user's choices.
type Options struct {
	Disks      map[string]string // names in the FS by device, e.g. scsi0; or NoDisk
	VM         string            // ID or name of one VM in an OVF with several
	Deployment string            // ID of an OVF's deployment option; default: the OVF's own
	Properties map[string]string // values of OVF properties, by key

	Choices *Choices // if set, Open fills it, even if it fails
}

// Source is a VM that can be imported.
type Source struct {
	VM       api.VM           // off; its disks have their sizes but no image, and its NICs no network
	Files    map[string]*File // by the name of the disk; a blank disk has none
	Networks []Network        // in the order of VM.NICs
	Findings []Finding
	Hardware *api.GuestHardware // nil if the source records none

	UEFIVariables, TPMState *File             // nil if the source has none; see File.Bytes
	Passwords               map[string]string // the secret OVF properties by key, which are not in VM.OVFProperties
	ExportedFirmware        api.FirmwareState // of a debvisor export, instead of UEFIVariables and TPMState

	ExactNetworks bool // Connect does not fall back to the tenant's default network

	ctx      context.Context // of Open
	choices  *Choices
	folder   *folder
	backup   *backup
	vmware   vmwareDevices
	archived map[string]*File // the disks of a Proxmox VE backup by device, e.g. scsi0 or tpmstate0; otherwise nil
	listed   []*File          // in the manifest

	settings  []setting
	addresses map[string][]netip.Addr // static ones, by Network.NIC
	connected []string                // the Network.NIC of each of VM.NICs, after Connect
}

func newSource(ctx context.Context, files FS) (*Source, error) {
	d, err := newFolder(files)
	if err != nil {
		return nil, err
	}
	vm := api.VM{Power: api.PowerOff, Firmware: "bios", CPUs: 1}
	return &Source{VM: vm, Passwords: map[string]string{}, Files: map[string]*File{}, ctx: ctx, folder: d, choices: &Choices{},
		addresses: map[string][]netip.Addr{}, vmware: vmwareDevices{slots: map[string]int{}, pvscsi: map[string]string{}}}, nil
}

// Open reads the VM in the named file, whose content decides the format. Without a name, it looks for the only such file.
// A source that cannot be imported is CodeInvalid; other errors come from files or ctx.
func Open(ctx context.Context, files FS, name string, o Options) (*Source, error) {
	s, err := newSource(ctx, files)
	if err != nil {
		return nil, err
	}
	if o.Choices != nil {
		s.choices = o.Choices
	}
	if err := s.read(name, o); err != nil {
		return nil, err
	}
	s.choices.addNetworks(s.Networks)
	if s.VM.MemoryBytes > 0 && s.VM.MemoryBytes < api.MemoryMin {
		s.Note(Changed, "memory", "%s is raised to the minimum", api.FormatSize(s.VM.MemoryBytes))
		s.VM.MemoryBytes = api.MemoryMin
	}
	s.finish()
	return s, nil
}

// DiskFile is a disk without a description of a VM.
type DiskFile struct {
	Disk   string // its name in Source.Files and Transfer.Write
	File   string // name in the FS
	Format string // raw or qcow2; empty: the content decides
	SHA256 string // of the file, for Copy to verify; may be empty
}

// OpenDisks is Open for bare disks. Of the Source's VM, only the names and sizes of the disks have a meaning.
func OpenDisks(ctx context.Context, files FS, disks ...DiskFile) (*Source, error) {
	s, err := newSource(ctx, files)
	if err != nil {
		return nil, err
	}
	for _, d := range disks {
		f, err := s.folder.open(d.File)
		if err != nil {
			return nil, err
		}
		if err := s.folder.checkNoSnapshot(f); err != nil {
			return nil, err
		}
		f.Format = d.Format
		if d.SHA256 != "" {
			s.expect(f, "SHA256", d.SHA256)
		}
		if err := s.addDisk(api.Disk{Name: d.Disk}, "", f); err != nil {
			return nil, err
		}
		if d.Format == "" && f.lacksHeader() {
			return nil, refuse(f.Name, "does not have the header of the format that its name implies").
				Do("copy the file again; if it is a raw disk, add --file-format raw").
				Unless("format", "copy the file again, or import it as a raw disk")
		}
		if d.Format == "" {
			s.Note(Kept, "format", "read as %s", strings.TrimSpace(f.image.Format+" "+f.image.Compression))
		}
	}
	return s, nil
}

// lacksHeader is true for an inspected file that is named after a disk format, but was read as raw. Its start is probably damaged.
func (f *File) lacksHeader() bool {
	name := strings.ToLower(f.Name)
	if f.image.Compression != "" {
		name = strings.TrimSuffix(name, path.Ext(name))
	}
	named := oneOf(path.Ext(name), ".qcow2", ".qcow", ".vmdk", ".vdi", ".vhd", ".vhdx") && !strings.HasSuffix(name, "-flat.vmdk")
	return named && f.image.Format == api.FormatRaw
}

func (s *Source) expect(f *File, algorithm, digest string) {
	f.algorithm = algorithm
	f.digest = strings.ToLower(digest)
	s.listed = append(s.listed, f)
}

// inspect finds the format and the sizes of the disk in a file.
func (s *Source) inspect(f *File) error {
	if f.image != nil || f.backup != nil {
		return nil
	}
	// The guest controls the content of a raw disk, and must not be able to name other files with it.
	if f.Format == "" && strings.HasSuffix(strings.ToLower(f.Name), "-flat.vmdk") {
		f.Format = api.FormatRaw
	}
	image, err := disk.Open(s.ctx, f.Name, f.Content, f.Format, func(reference string) (Content, error) {
		if hasExtension(f.Name, ".raw") || hasExtension(f.Name, ".img") {
			return nil, refuse(f.Name, "is named as a raw disk, but contains a VMDK descriptor").Do("if it is one, rename it to .vmdk")
		}
		extent, err := s.folder.beside(f, reference)
		if err != nil {
			return nil, err
		}
		f.parts = append(f.parts, extent)
		return extent.Content, nil
	})
	if err != nil {
		return err
	}
	f.image = image
	f.DiskBytes = image.SizeBytes
	f.DataBytes = image.DataBytes
	f.Standalone = image.Standalone
	f.Format = ""
	if image.Compression == "" && (image.Format == api.FormatRaw || image.Format == api.FormatQCOW2) {
		f.Format = image.Format
	}
	return nil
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
	detail := api.CleanText(fmt.Sprintf(format, args...), 255)
	s.Findings = append(s.Findings, Finding{outcome, api.CleanText(item, 80), detail, cmdline.Stored(detail).Hint})
}

// Name turns text into the name of an object; it is empty if nothing is usable.
func Name(text string) string {
	withoutAccents := strings.Map(func(c rune) rune {
		if unicode.Is(unicode.Mn, c) {
			return -1
		}
		return c
	}, norm.NFD.String(strings.ToLower(text)))
	return asciiName(strings.NewReplacer("ß", "ss", "æ", "ae", "œ", "oe", "ø", "o", "ł", "l", "đ", "d").Replace(withoutAccents))
}

// asciiName treats all other letters as separators.
func asciiName(text string) string {
	words := strings.FieldsFunc(strings.ToLower(text), func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') })
	return Shorten(strings.Join(words, "-"), 0)
}

// Shorten cuts a name so that a suffix of that length fits after it.
func Shorten(name string, suffixLength int) string {
	return strings.TrimRight(name[:min(len(name), max(0, api.NameLengthMax-suffixLength))], "-")
}

func (s *Source) describe(text string) {
	lines := strings.SplitN(api.UnixLines(strings.TrimSpace(text)), "\n", api.TextLengthMax+2)
	for i := range lines {
		lines[i] = api.CleanText(lines[i], 2*api.TextLengthMax)
	}
	if s.VM.Description = strings.Join(lines, "\n"); len(s.VM.Description) > api.TextLengthMax {
		s.VM.Description = strings.ToValidUTF8(s.VM.Description[:api.TextLengthMax], "")
		s.Note(Changed, "description", "shortened to %d bytes", api.TextLengthMax)
	}
}

// addDisk adds a disk of at least sizeBytes. f is nil for a blank disk. was names its controller if the bus differs from that.
func (s *Source) addDisk(d api.Disk, was string, f *File) error {
	if len(s.VM.Disks) == api.DisksMax {
		return refuse("the VM", "has too many disks").Allow("at most %d", api.DisksMax)
	}
	content := "blank"
	if f != nil {
		if err := s.inspect(f); err != nil {
			return err
		}
		s.Files[d.Name] = f
		content = "from " + f.Name
		d.SizeBytes = max(d.SizeBytes, f.DiskBytes)
	}
	const sector = 512
	d.SizeBytes = (max(d.SizeBytes, api.VolumeSizeMin) + sector - 1) / sector * sector
	if d.SizeBytes > api.ImageSizeMax {
		return refuse("disk "+d.Name, "unpacks to %s", api.FormatSize(d.SizeBytes)).Allow("at most %s", api.FormatSize(api.ImageSizeMax))
	}
	s.Note(Kept, "disk "+d.Name, "%s, %s", api.FormatSize(d.SizeBytes), content)
	if was != "" {
		change := controllerChange(d, was)
		s.Note(change.Outcome, change.Item, "%s", change.Detail)
	}
	s.VM.Disks = append(s.VM.Disks, d)
	return nil
}

func controllerChange(d api.Disk, was string) Finding {
	return Finding{Outcome: Changed, Item: "disk " + d.Name, Detail: "controller " + was + " becomes " + d.Bus}
}
