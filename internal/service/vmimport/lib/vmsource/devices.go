package vmsource

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
)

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
	for _, d := range vm.Disks { // its volume is named VM-DISK
		vm.Name = Shorten(vm.Name, len("-"+d.Name))
	}
	vm.Video = api.VideoVGA
	lacksSMM := vm.SecureBoot == api.On && vm.Machine == api.MachineI440FX
	if lacksSMM {
		vm.SecureBoot = api.Off
	}
	if lacksSMM && s.UEFIVariables == nil {
		s.Note(Dropped, "Secure Boot", "requires machine q35, but the VM uses i440fx")
	}
	switch {
	case s.TPMState != nil:
	case vm.TPM:
		s.Note(Changed, "TPM", "starts empty; suspend BitLocker or have the recovery key ready")
	case vm.OS == api.OSWindows && vm.SecureBoot == api.On:
		s.Note(Changed, "TPM", "added, as for every Windows VM with Secure Boot")
	}
	if vm.Firmware == "uefi" {
		vm.SecureBoot = cmp.Or(vm.SecureBoot, api.Off)
	}
	if vm.Firmware == "uefi" && s.UEFIVariables == nil {
		s.Note(Dropped, "UEFI variables", `the guest must boot from \EFI\BOOT\BOOTX64.EFI or Windows Boot Manager`)
	}
	if vm.SecureBoot == api.On && s.UEFIVariables == nil {
		s.Note(Changed, "Secure Boot keys", "replaced by Microsoft's 2011 and 2023 certificates; enroll your own keys and MOKs again")
	}
	firmware := map[string]string{"": "BIOS", api.Off: "UEFI", api.On: "UEFI with Secure Boot"}[vm.SecureBoot]
	s.Findings = slices.Insert(s.Findings, 0,
		Finding{Outcome: Kept, Item: "CPUs and memory", Detail: fmt.Sprintf("%d vCPU, %s", vm.CPUs, api.FormatSize(vm.MemoryBytes))},
		Finding{Outcome: Kept, Item: "firmware", Detail: firmware})
	if lacksSMM && s.UEFIVariables != nil {
		vm.SecureBoot = "" // off would set the variables aside
		s.Note(Changed, "Secure Boot", "the keys stay, but only machine q35 guarantees that they are enforced")
	}
	if vm.OS == api.OSWindows {
		s.Note(Kept, "operating system", "Windows")
	}
}
