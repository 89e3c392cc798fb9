package api

import (
	"fmt"
	"slices"
)

// SCSI controller models.
const (
	SCSIVirtio  = "virtio"
	SCSILSI     = "lsi"     // LSI 53C895A
	SCSIMegaSAS = "megasas" // MegaRAID SAS 8708EM2
	SCSIPVSCSI  = "pvscsi"  // VMware PVSCSI
)

// The range of NIC.PCISlot. Slot N of the second bus is PCISlotsPerBus + N.
const (
	PCISlotMin     = 16
	PCISlotMax     = 29
	PCISlotsPerBus = 32
)

// PhysicalSlotMax is the highest NIC.PhysicalSlot. VMware's higher numbers also encode the function of a bridge.
const PhysicalSlotMax = 1023

// SMBIOSTextMax limits each SMBIOS string, in bytes.
const SMBIOSTextMax = 255

var (
	machineVersionPattern = lazyRegexp(`^[1-9][0-9]?\.(0|[1-9][0-9]?)$`)
	smbiosUUIDPattern     = lazyRegexp(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	wwnPattern            = lazyRegexp(`^0x[0-9a-f]{16}$`)
)

// SMBIOS is the system information (DMI type 1) that the guest sees. A copy of the VM gets neither the UUID nor the serial number.
type SMBIOS struct {
	UUID         string `json:"uuid,omitzero"` // default: the VM's ID
	Serial       string `json:"serial,omitzero" hide:"all"`
	Manufacturer string `json:"manufacturer,omitzero"`
	Product      string `json:"product,omitzero"`
	Version      string `json:"version,omitzero"`
	SKU          string `json:"sku,omitzero"`
	Family       string `json:"family,omitzero"`
}

// ForCopy returns the information without the values that identify one machine.
func (s SMBIOS) ForCopy() SMBIOS {
	s.UUID = ""
	s.Serial = ""
	return s
}

func (s *SMBIOS) check(p *problems) {
	if s.UUID != "" && !smbiosUUIDPattern().MatchString(s.UUID) {
		_ = p.add("smbios.uuid", "is %.40q", s.UUID).Allow("a lower-case UUID, e.g. 8f2c1e0a-5b7d-4c39-9a61-0d3e7b5f2a14")
	}
	checkText(p, "smbios.serial", s.Serial, SMBIOSTextMax)
	checkText(p, "smbios.manufacturer", s.Manufacturer, SMBIOSTextMax)
	checkText(p, "smbios.product", s.Product, SMBIOSTextMax)
	checkText(p, "smbios.version", s.Version, SMBIOSTextMax)
	checkText(p, "smbios.sku", s.SKU, SMBIOSTextMax)
	checkText(p, "smbios.family", s.Family, SMBIOSTextMax)
}

// checkGuestIdentity checks the settings by which a guest recognizes its machine and devices.
func (v *VM) checkGuestIdentity(p *problems) {
	v.SMBIOS.check(p)
	if v.MachineVersion != "" && !machineVersionPattern().MatchString(v.MachineVersion) {
		_ = p.add("machine_version", "is %.40q", v.MachineVersion).Allow("a QEMU version, e.g. 7.2")
	}
	checkOneOf(p, "generation_id", v.GenerationID, "", On, Off)
	checkOneOf(p, "scsi_controller", v.SCSIController, "", SCSIVirtio, SCSILSI, SCSIMegaSAS, SCSIPVSCSI)
	for i, d := range v.Disks[:min(len(v.Disks), DisksMax)] {
		switch {
		case d.WWN == "":
		case !wwnPattern().MatchString(d.WWN):
			_ = p.add(fmt.Sprintf("disks[%d].wwn", i), "is %.40q", d.WWN).Allow("0x and 16 lower-case hexadecimal digits")
		case d.Bus == "" || d.Bus == "virtio":
			_ = p.add(fmt.Sprintf("disks[%d].wwn", i), "is not supported on bus virtio").Allow("bus scsi, sata or ide")
		}
	}
	for i, n := range v.NICs[:min(len(v.NICs), NICsMax)] {
		onFirstBus := n.PCISlot >= PCISlotMin && n.PCISlot <= PCISlotMax
		onSecondBus := n.PCISlot > PCISlotsPerBus && n.PCISlot < 2*PCISlotsPerBus
		switch {
		case n.PCISlot == 0:
		case !onFirstBus && !onSecondBus:
			_ = p.add(fmt.Sprintf("nics[%d].pci_slot", i), "is %d", n.PCISlot).
				Allow("%d to %d, or %d to %d for the second bus", PCISlotMin, PCISlotMax, PCISlotsPerBus+1, 2*PCISlotsPerBus-1)
		case slices.ContainsFunc(v.NICs[:i], func(other NIC) bool { return other.PCISlot == n.PCISlot }):
			_ = p.add(fmt.Sprintf("nics[%d].pci_slot", i), "%d is used twice", n.PCISlot)
		}
		v.checkPhysicalSlot(p, i)
	}
}

func (v *VM) checkPhysicalSlot(p *problems, i int) {
	slot := v.NICs[i].PhysicalSlot
	field := fmt.Sprintf("nics[%d].physical_slot", i)
	switch {
	case slot == 0:
	case slot < 0 || slot > PhysicalSlotMax:
		_ = p.add(field, "is %d", slot).Allow("1 to %d", PhysicalSlotMax)
	case v.Machine == MachineI440FX:
		_ = p.add(field, "requires machine q35")
	case slices.ContainsFunc(v.NICs, func(other NIC) bool { return other.PCISlot != 0 }):
		_ = p.add(field, "cannot be combined with pci_slot in one VM").Do("remove one of them")
	case slices.ContainsFunc(v.NICs[:i], func(other NIC) bool { return other.PhysicalSlot == slot }):
		_ = p.add(field, "%d is used twice", slot)
	}
}
