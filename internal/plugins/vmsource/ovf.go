package vmsource

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// envelope is the part of an OVF descriptor (DMTF DSP0243) that is read, with the extensions of VMware and VirtualBox.
type envelope struct {
	XMLName xml.Name `xml:"Envelope"`
	Files   []struct {
		ID        string `xml:"id,attr"`
		Href      string `xml:"href,attr"`
		ChunkSize string `xml:"chunkSize,attr"`
	} `xml:"References>File"`
	Disks []struct {
		ID        string `xml:"diskId,attr"`
		File      string `xml:"fileRef,attr"`
		Parent    string `xml:"parentRef,attr"`
		Capacity  string `xml:"capacity,attr"`
		Units     string `xml:"capacityAllocationUnits,attr"`
		Populated uint64 `xml:"populatedSize,attr"`
	} `xml:"DiskSection>Disk"`
	Configurations []struct {
		ID      string `xml:"id,attr"`
		Default bool   `xml:"default,attr"`
	} `xml:"DeploymentOptionSection>Configuration"`
	Systems []system `xml:"VirtualSystem"`
}

type system struct {
	ID         string `xml:"id,attr"`
	Name       string
	Annotation string `xml:"AnnotationSection>Annotation"`
	OS         struct {
		VMware      string `xml:"osType,attr"`
		Description string
		OSType      string
	} `xml:"OperatingSystemSection"`
	Hardware []struct {
		Config, ExtraConfig []struct {
			Key   string `xml:"key,attr"`
			Value string `xml:"value,attr"`
		}
		Items []item `xml:",any"` // Item, StorageItem and EthernetPortItem; other elements have no ResourceType
	} `xml:"VirtualHardwareSection"`
	Boot []struct {
		Instance string `xml:"instanceId,attr"`
		Type     string `xml:"type,attr"`
	} `xml:"BootOrderSection"`
	Properties []struct{} `xml:"ProductSection>Property"`
	VirtualBox struct {
		Firmware, TrustedPlatformModule struct {
			Type string `xml:"type,attr"`
		}
		Boot []struct {
			Position int    `xml:"position,attr"`
			Device   string `xml:"device,attr"`
		} `xml:"Boot>Order"`
		Adapters []adapter `xml:"Network>Adapter"`
	} `xml:"Machine>Hardware"`
}

type adapter struct {
	Enabled bool   `xml:"enabled,attr"`
	MAC     string `xml:"MACAddress,attr"`
	Type    string `xml:"type,attr"`
}

// item is a CIM_ResourceAllocationSettingData.
type item struct {
	XMLName       xml.Name
	Configuration string `xml:"configuration,attr"`
	Bound         string `xml:"bound,attr"`

	InstanceID, Parent, ElementName, Caption, Address, Connection   string
	ResourceSubType, HostResource, VirtualQuantity, AllocationUnits string
	ResourceType, CoresPerSocket                                    int
}

// Values of ResourceType.
const (
	typeCPU        = 3
	typeMemory     = 4
	typeIDE        = 5
	typeSCSI       = 6
	typeNIC        = 10
	typeCD         = 15
	typeDVD        = 16
	typeDisk       = 17
	typeController = 20 // SATA, NVMe or virtio-scsi
	typeVideo      = 24
	typeVolume     = 31
)

// itemsMax limits the devices of a descriptor, over all its deployment configurations.
const itemsMax = 1024

func decodeEnvelope(descriptor *File) (*envelope, error) {
	text, err := descriptor.text()
	if err != nil {
		return nil, err
	}
	decoder := func() *xml.Decoder {
		d := xml.NewDecoder(strings.NewReader(strings.ToValidUTF8(text, "?")))
		d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // text is UTF-8 already
		return d
	}
	for d := decoder(); err == nil; {
		var token xml.Token
		token, err = d.RawToken()
		if _, ok := token.(xml.Directive); ok {
			return nil, refuse(descriptor.Name, "has a DOCTYPE or XML entities, which are not allowed in OVF")
		}
	}
	var e envelope
	if errors.Is(err, io.EOF) {
		err = decoder().Decode(&e)
	}
	switch {
	case err != nil:
		return nil, refuse(descriptor.Name, "is not a valid OVF descriptor: %s", api.CleanText(err.Error(), 255))
	case len(e.Systems) != 1 || len(e.Systems[0].Hardware) == 0:
		return nil, refuse(descriptor.Name, "does not describe exactly one VM").Do("export each VM separately")
	case len(e.Systems[0].Hardware[0].Items) > itemsMax:
		return nil, refuse(descriptor.Name, "has too many devices").Allow("at most %d", itemsMax)
	}
	return &e, nil
}

// ovf converts one descriptor.
type ovf struct {
	*Source
	*envelope
	system *system
	items  []item
	names  map[string]string // of devices, by InstanceID
	need   finder
}

func (s *Source) readOVF(descriptor *File, need finder) error {
	e, err := decodeEnvelope(descriptor)
	if err != nil {
		return err
	}
	o := &ovf{Source: s, envelope: e, system: &e.Systems[0], names: map[string]string{}, need: need}
	o.readSettings()
	for _, it := range o.items {
		if err := o.readItem(it); err != nil {
			return err
		}
	}
	if s.VM.MemoryBytes == 0 {
		return refuse(descriptor.Name, "does not state the VM's memory")
	}
	o.readBootOrder()
	return nil
}

var windowsName = regexp.MustCompile(`(?i)^win|windows`)

func (o *ovf) readSettings() {
	vm, sys, configuration := &o.VM, o.system, ""
	for _, c := range o.Configurations {
		if c.Default || configuration == "" {
			configuration = c.ID
		}
	}
	if len(o.Configurations) > 1 {
		o.Note(Dropped, "deployment options", "all but the default, %s", configuration)
	}
	o.items = slices.DeleteFunc(sys.Hardware[0].Items, func(it item) bool {
		return it.ResourceType == 0 || it.Bound == "min" || it.Bound == "max" ||
			it.Configuration != "" && !slices.Contains(strings.Fields(it.Configuration), configuration)
	})
	vm.Name = Name(cmp.Or(sys.Name, sys.ID))
	o.describe(sys.Annotation)
	if slices.ContainsFunc([]string{sys.OS.VMware, sys.OS.OSType, sys.OS.Description}, windowsName.MatchString) {
		vm.OS = api.OSWindows
	}
	config := map[string]string{}
	for _, c := range slices.Concat(sys.Hardware[0].ExtraConfig, sys.Hardware[0].Config) {
		config[c.Key] = strings.ToLower(c.Value)
	}
	if config["firmware"] == "efi" || strings.HasPrefix(sys.VirtualBox.Firmware.Type, "EFI") {
		if vm.Firmware = "uefi"; config["bootOptions.efiSecureBootEnabled"] == "true" || config["uefi.secureBoot.enabled"] == "true" {
			vm.SecureBoot = api.On
		}
	}
	vm.TPM = strings.HasPrefix(sys.VirtualBox.TrustedPlatformModule.Type, "v")
	// A guest that boots from IDE may lack a driver for SATA.
	onIDE := func(it item) bool { return it.isDisk() && o.parent(it).ResourceType == typeIDE }
	if vm.SecureBoot != api.On && slices.ContainsFunc(o.items, onIDE) {
		vm.Machine = api.MachineI440FX
	}
	if n := len(sys.Properties); n > 0 {
		o.Note(Dropped, "vApp properties", "%d; the guest gets no OVF environment", n)
	}
}

func (it *item) isDisk() bool { return it.ResourceType == typeDisk || it.ResourceType == typeVolume }

func (o *ovf) parent(it item) item {
	if i := slices.IndexFunc(o.items, func(p item) bool { return p.InstanceID == it.Parent }); i >= 0 {
		return o.items[i]
	}
	return item{}
}

func (o *ovf) readItem(it item) (err error) {
	vm, title := &o.VM, cmp.Or(it.ElementName, it.Caption, fmt.Sprint("device of type ", it.ResourceType))
	switch kind := it.ResourceType; {
	case kind == typeNIC || it.XMLName.Local == "EthernetPortItem":
		o.readNIC(it)
	case kind == typeCPU:
		if vm.CPUs, err = strconv.Atoi(strings.TrimSpace(it.VirtualQuantity)); err != nil {
			return refuse(title, "has the invalid quantity %.40q", it.VirtualQuantity)
		}
		if cores := it.CoresPerSocket; cores > 0 && vm.CPUs%cores == 0 {
			vm.CPUTopology = api.CPUTopology{Sockets: vm.CPUs / cores, Cores: cores, Threads: 1}
		}
	case kind == typeMemory:
		vm.MemoryBytes, err = ovfBytes(title, it.VirtualQuantity, cmp.Or(it.AllocationUnits, "MegaBytes"))
	case it.isDisk():
		return o.readDisk(it, title)
	case kind == typeCD, kind == typeDVD:
		o.names[it.InstanceID] = fmt.Sprint("cd", len(vm.CDROMs))
		if o.addCDROM(o.names[it.InstanceID], o.parent(it).ResourceType == typeIDE); it.HostResource != "" {
			o.Note(Dropped, title, "its ISO; upload it with debvisor image create")
		}
	case strings.Contains(strings.ToLower(it.ResourceSubType), "tpm"):
		vm.TPM = true
	case kind == typeVideo:
		o.Note(Changed, title, "becomes a standard VGA adapter")
	case kind != typeIDE && kind != typeSCSI && kind != typeController:
		o.Note(Dropped, title, "%s", strings.TrimSpace(it.ResourceSubType+" is not supported"))
	}
	return err
}

func (o *ovf) readNIC(it item) {
	n, at := api.NIC{MAC: strings.TrimSpace(it.Address), Model: it.ResourceSubType}, len(o.VM.NICs)
	enabled := slices.DeleteFunc(slices.Clone(o.system.VirtualBox.Adapters), func(a adapter) bool { return !a.Enabled })
	if at < len(enabled) {
		n.MAC, n.Model = cmp.Or(n.MAC, enabled[at].MAC), cmp.Or(enabled[at].Type, n.Model)
	}
	o.names[it.InstanceID] = fmt.Sprint("net", at)
	o.addNIC(n, Network{NIC: o.names[it.InstanceID], Name: cmp.Or(strings.TrimSpace(it.Connection), "unconnected")})
}

func (o *ovf) readDisk(it item, title string) error {
	d, controller := api.Disk{Name: fmt.Sprint("disk", len(o.VM.Disks)), Bus: "sata"}, o.parent(it)
	was := cmp.Or(strings.ToLower(controller.ResourceSubType), "unknown")
	switch {
	case controller.ResourceType == typeIDE && o.VM.Machine == api.MachineI440FX:
		d.Bus, was = api.BusIDE, ""
	case strings.Contains(was, "ahci"):
		was = ""
	case strings.HasPrefix(was, "virtio"):
		d.Bus, was = "scsi", ""
	}
	for _, disk := range o.Disks {
		if disk.ID != path.Base(strings.TrimSpace(it.HostResource)) {
			continue
		}
		var err error
		if d.SizeBytes, err = ovfBytes(title, disk.Capacity, cmp.Or(disk.Units, "byte")); err != nil {
			return err
		}
		switch {
		case disk.Parent != "":
			return refuse(title, "is a delta of another disk").Do("export the VM without snapshots")
		case d.SizeBytes > api.ImageSizeMax || disk.Populated > uint64(api.ImageUnpackedMax):
			return refuse(title, "is too large when unpacked").
				Allow("%s, with at most %s of data", api.FormatSize(api.ImageSizeMax), api.FormatSize(api.ImageUnpackedMax))
		}
		f, err := o.file(title, disk.File)
		if err != nil {
			return err
		}
		o.names[it.InstanceID] = d.Name
		return o.addDisk(d, was, f)
	}
	return refuse(title, "refers to the unknown disk %.80q", it.HostResource)
}

// file opens the file with an ID; nil for no ID.
func (o *ovf) file(title, id string) (*File, error) {
	if id == "" {
		return nil, nil
	}
	for _, ref := range o.envelope.Files {
		if ref.ID != id {
			continue
		}
		if ref.ChunkSize != "" {
			return nil, refuse(ref.Href, "is split into chunks").Do("export the VM again without a chunk size")
		}
		f, err := o.need(ref.Href)
		if unescaped, bad := url.PathUnescape(ref.Href); err != nil && bad == nil {
			return o.need(unescaped)
		}
		return f, err
	}
	return nil, refuse(title, "refers to the unknown file %.80q", id)
}

func (o *ovf) readBootOrder() {
	var order []string
	for _, b := range o.system.Boot {
		if name := o.names[b.Instance]; name != "" || b.Instance == "" && b.Type != "" {
			o.boot(b.Type, name, &order)
		}
	}
	for position := 1; position <= 4; position++ {
		for _, b := range o.system.VirtualBox.Boot {
			if kind := map[string]string{"HardDisk": "disk", "DVD": "cdrom", "Network": "net"}[b.Device]; kind != "" && b.Position == position {
				o.boot(kind, "", &order)
			}
		}
	}
	if len(order) > 0 && o.VM.BootDisk() == nil && len(o.system.Boot) > 0 { // VMware tries the other devices afterward
		o.boot("disk", "", &order)
	}
	o.noteBoot(order)
}

// ovfBytes multiplies a quantity by its units, e.g. "byte * 2^20" (DSP0004, annex C) or "MegaBytes".
func ovfBytes(title, quantity, units string) (int64, error) {
	var base, exponent float64
	compact := strings.ToLower(strings.ReplaceAll(units, " ", ""))
	factor := map[string]float64{"byte": 1, "kilobyte": 1 << 10, "megabyte": 1 << 20, "gigabyte": 1 << 30}[strings.TrimSuffix(compact, "s")]
	if _, err := fmt.Sscanf(compact, "byte*%g^%g", &base, &exponent); err == nil {
		factor = math.Pow(base, exponent)
	}
	n, err := strconv.ParseUint(strings.TrimSpace(quantity), 10, 64)
	if bytes := float64(n) * factor; err == nil && bytes >= 1 {
		return int64(min(bytes, 1<<62)), nil
	}
	return 0, refuse(title, "has the invalid size %.40q in %.40q", quantity, units)
}
