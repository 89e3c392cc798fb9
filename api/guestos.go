package api

import "fmt"

// Guest operating systems.
const (
	OSLinux   = "linux"
	OSWindows = "windows"
)

// Devices for older guests.
const (
	BusIDE      = "ide"
	NICE1000PCI = "e1000"
)

// IDEDevicesMax is the number of disks and CD-ROM drives on the two IDE channels of machine i440fx.
const IDEDevicesMax = 4

func (v *VM) checkOS(p *problems) {
	checkOneOf(p, "os", v.OS, "", OSLinux, OSWindows)
	checkOneOf(p, "secure_boot", v.SecureBoot, "", On, Off)
	if v.SecureBoot == On && (v.Firmware != "uefi" || v.Machine == MachineI440FX) {
		_ = p.add("secure_boot", "requires firmware uefi and machine q35")
	}
	devices := 0
	count := func(list string, i int, bus string) {
		if bus != BusIDE {
			return
		}
		field := fmt.Sprintf("%s[%d].bus", list, i)
		if devices++; v.Machine != MachineI440FX {
			_ = p.add(field, "ide requires machine i440fx").Do("use sata with machine q35")
		} else if devices == IDEDevicesMax+1 {
			_ = p.add(field, "exceeds the number of IDE devices").Allow("at most %d disks and CD-ROM drives", IDEDevicesMax)
		}
	}
	for i, d := range v.Disks[:min(len(v.Disks), DisksMax)] {
		if count("disks", i, d.Bus); d.ReadOnly && d.Bus == BusIDE {
			_ = p.add(fmt.Sprintf("disks[%d].read_only", i), "is not supported on bus ide").Allow("bus virtio or scsi")
		}
	}
	for i, c := range v.CDROMs[:min(len(v.CDROMs), CDROMsMax)] {
		count("cdroms", i, c.Bus)
	}
}

// checkDevicesVersion1 refuses the devices that cluster version 1 lacks, in its words.
func (v *VM) checkDevicesVersion1(p *problems) {
	if v.Machine == MachineI440FX && v.TPM {
		_ = p.add("tpm", "does not go with machine i440fx").Allow("machine q35 with tpm")
	}
	for i := 0; i < len(v.Disks) && len(v.Disks) <= DisksMax; i++ {
		checkOneOf(p, fmt.Sprintf("disks[%d].bus", i), v.Disks[i].Bus, "", "virtio", "scsi", "sata")
	}
	for i := 0; i < len(v.CDROMs) && len(v.CDROMs) <= CDROMsMax; i++ {
		checkOneOf(p, fmt.Sprintf("cdroms[%d].bus", i), v.CDROMs[i].Bus, "", "sata", "scsi")
	}
	for i := 0; i < len(v.NICs) && len(v.NICs) <= NICsMax; i++ {
		checkOneOf(p, fmt.Sprintf("nics[%d].model", i), v.NICs[i].Model, "", NICVirtio, NICE1000, NICRTL)
	}
}
