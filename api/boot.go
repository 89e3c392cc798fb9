package api

import (
	"cmp"
	"slices"
	"strings"
)

// BootSettings are the settings of a VM that its installed system needs. Omitted ones have the defaults of a VM.
type BootSettings struct {
	OS             string `json:"os,omitzero"`              // linux or windows
	Firmware       string `json:"firmware,omitzero"`        // bios or uefi
	SecureBoot     string `json:"secure_boot,omitzero"`     // on or off
	TPM            bool   `json:"tpm,omitzero"`             // the guest needs a TPM
	Machine        string `json:"machine,omitzero"`         // q35 or i440fx
	Bus            string `json:"bus,omitzero"`             // of the boot disk: virtio, scsi, sata or ide
	SCSIController string `json:"scsi_controller,omitzero"` // virtio, lsi, megasas or pvscsi
}

// BootSettings returns what the system on a disk needs; nil: it needs only the defaults, or the VM does not boot from it.
func (v *VM) BootSettings(disk string) *BootSettings {
	d := v.BootDisk()
	if d == nil || d.Name != disk {
		return nil
	}
	s := BootSettings{OS: v.OS, Firmware: v.Firmware, SecureBoot: v.SecureBoot, TPM: v.TPM, Machine: v.Machine, Bus: d.Bus,
		SCSIController: v.SCSIController}
	if s == (BootSettings{}) {
		return nil
	}
	return &s
}

// StartFrom fills the omitted settings of a VM from its image. Secure Boot and the TPM follow only with the image's firmware.
// If the VM has ImageSettings already, a client has offered those, and to omit one is a choice.
func (v *VM) StartFrom(s *BootSettings) {
	offered := cmp.Or(v.ImageSettings, &BootSettings{})
	v.ImageSettings = s
	if s == nil {
		return
	}
	if v.Firmware == "" && offered.Firmware != "" {
		v.Firmware = "bios"
	}
	v.Firmware = cmp.Or(v.Firmware, s.Firmware)
	if strings.EqualFold(v.Firmware, "uefi") == (s.Firmware == "uefi") {
		v.TPM = v.TPM || s.TPM && !offered.TPM
		if offered.SecureBoot == "" {
			v.SecureBoot = cmp.Or(v.SecureBoot, s.SecureBoot)
		}
	}
	v.OS = cmp.Or(v.OS, s.OS)
	v.Machine = cmp.Or(v.Machine, s.Machine)
	v.SCSIController = cmp.Or(v.SCSIController, s.SCSIController)
	if d := v.BootDisk(); d != nil {
		d.Bus = cmp.Or(d.Bus, s.Bus)
	}
}

// KeptImageSettings returns those of ImageSettings that no edit has changed; nil: it has none.
func (v *VM) KeptImageSettings() *BootSettings {
	s := v.ImageSettings
	if s == nil {
		return nil
	}
	kept := func(had, has string) string {
		if had != has {
			return ""
		}
		return had
	}
	return &BootSettings{OS: kept(s.OS, v.OS), Firmware: kept(s.Firmware, v.Firmware), SecureBoot: kept(s.SecureBoot, v.SecureBoot),
		TPM: s.TPM && v.TPM, Machine: kept(s.Machine, v.Machine), Bus: kept(s.Bus, cmp.Or(v.BootDisk(), &Disk{}).Bus),
		SCSIController: kept(s.SCSIController, v.SCSIController)}
}

func (s *BootSettings) check(p *problems, field string) {
	if s == nil {
		return
	}
	checkOneOf(p, field+".os", s.OS, "", OSLinux, OSWindows)
	checkOneOf(p, field+".firmware", s.Firmware, "", "bios", "uefi")
	checkOneOf(p, field+".secure_boot", s.SecureBoot, "", On, Off)
	checkOneOf(p, field+".machine", s.Machine, "", MachineQ35, MachineI440FX)
	checkOneOf(p, field+".bus", s.Bus, "", "virtio", "scsi", "sata", BusIDE)
	checkOneOf(p, field+".scsi_controller", s.SCSIController, "", SCSIVirtio, "lsi", "megasas", "pvscsi")
}

// KeepBootDisk makes an edited VM boot from the disk that it had, unless the edit gives another disk a place before it.
// before is nil for a new VM.
func (v *VM) KeepBootDisk(before *VM) {
	at := v.heirOfBootDisk(before)
	if at < 0 || v.Disks[at].BootOrder > 0 {
		return
	}
	wasFirst := before != nil && (before.DetachedBootDisk != "" || before.BootDisk().BootOrder <= 1)
	places := v.bootOrders()
	switch {
	case len(places) == 0:
		v.Disks = slices.Concat(v.Disks[at:at+1], v.Disks[:at], v.Disks[at+1:])
	case wasFirst && !slices.Contains(places, 1):
		v.Disks[at].BootOrder = 1
	case v.BootDisk() == nil:
		v.Disks[at].BootOrder = min(slices.Max(places)+1, BootOrderMax)
	}
}

// NoteDetachedBootDisk remembers a boot disk that an edit removes, until it has a successor or another disk is named.
func (v *VM) NoteDetachedBootDisk(before *VM) {
	v.DetachedBootDisk = ""
	if before == nil || v.heirOfBootDisk(before) >= 0 || slices.ContainsFunc(v.Disks, func(d Disk) bool { return d.BootOrder == 1 }) {
		return
	}
	v.DetachedBootDisk = before.DetachedBootDisk
	if d := before.BootDisk(); d != nil && v.DetachedBootDisk == "" {
		v.DetachedBootDisk = d.Name
	}
}

// heirOfBootDisk is the position of the disk that continues the boot disk of before; -1: there is none.
func (v *VM) heirOfBootDisk(before *VM) int {
	if before == nil {
		return min(0, len(v.Disks)-1)
	}
	if before.DetachedBootDisk != "" {
		return slices.IndexFunc(v.Disks, func(d Disk) bool { return d.Name == before.DetachedBootDisk })
	}
	boot := before.BootDisk()
	if boot == nil {
		return -1
	}
	for _, continues := range []func(Disk) bool{
		func(d Disk) bool { return d.Volume != "" && d.Volume == boot.Volume },
		func(d Disk) bool { return d.Name == boot.Name },
		func(d Disk) bool {
			return !slices.ContainsFunc(before.Disks, func(had Disk) bool { return had.Name == d.Name })
		},
	} {
		if at := slices.IndexFunc(v.Disks, continues); at >= 0 {
			return at
		}
	}
	return -1
}

// SetBootOrder gives a device of the VM a place in the boot order, and moves the devices down that are in its way.
func (v *VM) SetBootOrder(device *int, place int) {
	*device = place
	for _, other := range v.bootOrderFields() {
		if other != device && place > 0 && *other == place {
			v.SetBootOrder(other, place+1)
		}
	}
}

// bootOrders lists the places that are taken.
func (v *VM) bootOrders() (places []int) {
	for _, order := range v.bootOrderFields() {
		if *order > 0 {
			places = append(places, *order)
		}
	}
	return places
}

func (v *VM) bootOrderFields() (fields []*int) {
	for i := range v.Disks {
		fields = append(fields, &v.Disks[i].BootOrder)
	}
	for i := range v.CDROMs {
		fields = append(fields, &v.CDROMs[i].BootOrder)
	}
	for i := range v.NICs {
		fields = append(fields, &v.NICs[i].BootOrder)
	}
	return fields
}

// RebuildArgs name the image that replaces the boot disk of a VM.
type RebuildArgs struct {
	Image     string `json:"image"`
	SizeBytes int64  `json:"size_bytes,omitzero"` // of the new disk; default: that of the former one
}

// Rebuilt returns a copy of a VM whose boot disk comes from an image with these settings, which may be nil. They replace the
// VM's own. Without them, only those that the VM has from its former image end.
func (v *VM) Rebuilt(image string, s *BootSettings) *VM {
	vm := *v
	vm.Disks = slices.Clone(v.Disks)
	d := vm.BootDisk()
	d.Image, d.Source, d.Clone, d.Snapshot = image, "", "", ""
	ending := cmp.Or(v.KeptImageSettings(), &BootSettings{})
	if s != nil {
		ending = cmp.Or(v.BootSettings(d.Name), &BootSettings{})
	}
	for field, ends := range map[*string]string{&vm.OS: ending.OS, &vm.Firmware: ending.Firmware, &vm.Machine: ending.Machine,
		&vm.SecureBoot: ending.SecureBoot + ending.Firmware, &d.Bus: ending.Bus, &vm.SCSIController: ending.SCSIController} {
		if ends != "" {
			*field = ""
		}
	}
	vm.TPM = vm.TPM && !ending.TPM
	vm.ImageSettings = nil
	vm.StartFrom(s)
	return &vm
}
