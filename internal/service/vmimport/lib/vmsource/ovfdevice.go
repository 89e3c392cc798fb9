package vmsource

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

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

// itemsMax limits the devices of a descriptor, over all its deployment options.
const itemsMax = 1024

// ovfItem is a CIM_ResourceAllocationSettingData.
type ovfItem struct {
	*element
	id, title string
	kind      int
}

func (it ovfItem) isDisk() bool { return it.kind == typeDisk || it.kind == typeVolume }

// numberIn returns 0 for text that is not a number.
func numberIn(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// collectItems finds the devices of the deployment option. Items with one InstanceID are combined; the later one wins.
func (o *ovf) collectItems() error {
	elements := o.hardware.all("Item", "StorageItem", "EthernetPortItem")
	if len(elements) > itemsMax {
		return refuse(o.descriptor.Name, "has too many devices").Allow("at most %d", itemsMax)
	}
	for _, e := range elements {
		if !o.applies(e) || oneOf(e.attr("bound"), "min", "max") {
			e.cover()
			continue
		}
		it := ovfItem{element: e, id: e.text("InstanceID"), kind: numberIn(e.text("ResourceType"))}
		if e.is("EthernetPortItem") {
			it.kind = typeNIC
		}
		it.title = cmp.Or(e.text("ElementName"), e.text("Caption"), fmt.Sprint("device of type ", it.kind))
		i := slices.IndexFunc(o.items, func(other ovfItem) bool { return other.id == it.id && (other.kind == it.kind || it.kind == 0) })
		if i < 0 || it.id == "" || e.attr("configuration")+o.items[i].attr("configuration") == "" {
			o.items = append(o.items, it)
			continue
		}
		replaced := map[string]bool{}
		for _, c := range e.children {
			replaced[c.name] = !c.is("Config")
		}
		kept := slices.DeleteFunc(o.items[i].children, func(c *element) bool { return replaced[c.name] })
		o.items[i].children = slices.Concat(e.children, kept)
		e.cover()
	}
	return nil
}

func (o *ovf) controllerOf(it ovfItem) ovfItem {
	id := it.text("Parent")
	if i := slices.IndexFunc(o.items, func(p ovfItem) bool { return p.id == id }); i >= 0 {
		return o.items[i]
	}
	return ovfItem{}
}

// disks returns the disks by their addresses, so that the guest finds them in the same order.
func (o *ovf) disks() []ovfItem {
	disks := slices.DeleteFunc(slices.Clone(o.items), func(it ovfItem) bool { return !it.isDisk() })
	addresses := map[*element][]int{}
	var buses []string
	for _, it := range disks {
		c := o.controllerOf(it)
		bus := strconv.Itoa(c.kind)
		if c.kind == typeController {
			bus = c.text("ResourceSubType")
		}
		buses = append(buses, bus)
		addresses[it.element] = []int{slices.Index(buses, bus), numberIn(cmp.Or(c.text("Address"), c.text("BusNumber"))),
			numberIn(c.id), numberIn(it.text("AddressOnParent"))}
	}
	slices.SortStableFunc(disks, func(a, b ovfItem) int { return slices.Compare(addresses[a.element], addresses[b.element]) })
	return disks
}

func (o *ovf) readDevices() error {
	disks := o.disks()
	// A guest that boots from IDE may lack a driver for SATA.
	if o.VM.SecureBoot != api.On && slices.ContainsFunc(disks, func(it ovfItem) bool { return o.controllerOf(it).kind == typeIDE }) {
		o.VM.Machine = api.MachineI440FX
	}
	for _, it := range disks {
		if err := o.readDisk(it); err != nil {
			return err
		}
	}
	for _, it := range o.items {
		if err := o.readItem(it); err != nil {
			return err
		}
	}
	switch {
	case o.VM.MemoryBytes == 0:
		return refuse(o.descriptor.Name, "does not state the VM's memory").Do("export the VM again, or add an Item with ResourceType 4")
	case len(disks) == 0 && !o.several && len(o.envelope.child("DiskSection").find("Disk")) > 0:
		return refuse(o.descriptor.Name, "has disks, but attaches none to the VM").
			Do("export the VM again, or import each disk[[ with %s]]", cmdline.New("volume import NAME --file FILE"))
	}
	return nil
}

func (o *ovf) readItem(it ovfItem) (err error) {
	vm := &o.VM
	switch it.kind {
	case typeDisk, typeVolume:
	case typeIDE, typeSCSI, typeController: // each disk reports what becomes of its controller
		it.child("ResourceSubType").cover()
		it.child("Address").cover()
	case typeNIC:
		o.readNIC(it)
	case typeCPU:
		vm.CPUs = numberIn(it.text("VirtualQuantity"))
		if vm.CPUs <= 0 {
			return refuse(it.title, "has the invalid quantity %.40q", it.text("VirtualQuantity"))
		}
		it.child("AllocationUnits").cover() // of Reservation and Limit
		o.setCoresPerSocket(numberIn(it.text("CoresPerSocket")))
		if o.tools == vmwareTools { // other platforms have other scales
			o.offerShares(it.text("Weight"))
		}
	case typeMemory:
		vm.MemoryBytes, err = ovfBytes(it.title, it.text("VirtualQuantity"), cmp.Or(it.text("AllocationUnits"), "MegaBytes"))
	case typeCD, typeDVD:
		o.names[it.id] = fmt.Sprint("cd", len(vm.CDROMs))
		o.addCDROM(o.names[it.id], o.controllerOf(it).kind == typeIDE)
		if it.text("HostResource") != "" {
			o.Note(Dropped, "ISO of CD-ROM "+o.names[it.id], "upload it with debvisor image create")
		}
	case typeVideo:
		o.Note(Changed, it.title, "becomes a standard VGA adapter")
		it.cover()
	default:
		if model := it.text("ResourceSubType"); strings.Contains(strings.ToLower(model), "tpm") {
			vm.TPM = true
		} else {
			o.Note(Dropped, it.title, "%s", strings.TrimSpace(model+" is not supported"))
			it.cover()
		}
	}
	return err
}

func (o *ovf) readNIC(it ovfItem) {
	index := len(o.VM.NICs)
	var adapter *element
	if index < len(o.adapters) {
		adapter = o.adapters[index]
		adapter.used = true
	}
	n := api.NIC{MAC: cmp.Or(it.text("Address"), adapter.attr("MACAddress")), Model: cmp.Or(adapter.attr("type"), it.text("ResourceSubType"))}
	network := cmp.Or(it.text("Connection"), "unconnected")
	if name := adapter.child("InternalNetwork").attr("name"); name != "" { // VirtualBox exports all of these as "Internal"
		network = name
	}
	o.names[it.id] = fmt.Sprint("net", index)
	slot := o.config(fmt.Sprintf("ethernet%d.pciSlotNumber", index))
	for _, c := range it.find("Config") {
		if c.attr("key") == "slotInfo.pciSlotNumber" {
			c.used = true
			slot = c.attr("value")
		}
	}
	o.noteVMwareSlot(o.names[it.id], slot)
	unplugged := isFalse(adapter.attr("cable"))
	o.addForeignNIC(n, Network{NIC: o.names[it.id], Name: api.CleanText(network, 255)}, isFalse(it.text("AutomaticAllocation")) || unplugged)
}

func (o *ovf) readBootOrder() {
	var order []string
	sections := o.system.find("BootOrderSection")
	for _, b := range sections {
		id := b.attr("instanceId")
		if name := o.names[id]; name != "" || id == "" && b.attr("type") != "" {
			b.used = true
			o.boot(b.attr("type"), name, &order)
		}
	}
	entries := o.virtualBox.child("Boot").all("Order")
	for position := 1; position <= 4; position++ {
		for _, b := range entries {
			kind := map[string]string{"HardDisk": "disk", "DVD": "cdrom", "Network": "net"}[b.attr("device")]
			if numberIn(b.attr("position")) == position && kind != "" {
				o.boot(kind, "", &order)
			}
		}
	}
	if len(order) > 0 && o.VM.BootDisk() == nil && len(sections) > 0 { // VMware tries the other devices afterward
		o.boot("disk", "", &order)
	}
	o.noteBoot(order)
}
