package vmsource

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// The items of findings about what only cluster version 3 can store. Some are followed by the name of a device.
const (
	itemMachineVersion = "machine version"
	itemSMBIOS         = "SMBIOS"
	itemSCSIModel      = "SCSI controller model"
	itemPCISlot        = "PCI slot of NIC "
	itemWWN            = "WWN of disk "
	itemVariables      = "UEFI variables"
	itemTPMState       = "TPM state"
)

// ForVersion2 removes what a cluster of version 2 cannot store, and corrects the findings.
func (s *Source) ForVersion2() {
	const reason = "needs cluster version 3: debvisor upgrade activate"
	s.KeepSettings(func(func(*api.VM)) string { return reason })
	for _, nic := range slices.Sorted(maps.Keys(s.addresses)) {
		s.Note(Dropped, "address of NIC "+nic, "%s; if the network has subnets, assign it with debvisor vm nic set", s.addresses[nic])
	}
	lost := []string{itemMachineVersion, itemSMBIOS, itemSCSIModel, itemPCISlot, itemWWN, itemVariables, itemTPMState}
	for i := range s.VM.Disks {
		if d := &s.VM.Disks[i]; d.Bus == "scsi" && s.VM.SCSIController != "" && !d.ReadOnly {
			d.Bus = "sata"
			lost = append(lost, "ID of disk "+d.Name)
			s.Note(Changed, "disk "+d.Name, "controller %s becomes sata", s.VM.SCSIController)
		}
	}
	for i, f := range s.Findings {
		if f.Outcome != Dropped && slices.ContainsFunc(lost, func(item string) bool { return strings.HasPrefix(f.Item, item) }) {
			s.Findings[i] = Finding{Outcome: Dropped, Item: f.Item, Detail: reason, Hint: cmdline.Stored(reason).Hint}
		}
	}
	if !s.VM.Freezes() || len(s.VM.ExcludedDisks()) > 0 {
		s.Note(Dropped, "backup options", reason)
	}
	if slices.ContainsFunc(s.VM.NICs, func(n api.NIC) bool { return len(n.VLANs) > 0 }) {
		s.Note(Dropped, "tagged VLANs", reason)
	}
	s.VM = (&api.BackupDefinition{VM: s.VM}).ForVersion(2).VM
	s.DropHardware("needs cluster version 4: debvisor upgrade activate")
	s.UEFIVariables = nil
	s.TPMState = nil
}
