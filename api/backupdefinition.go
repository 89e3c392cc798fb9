package api

import (
	"slices"
)

// AllPolicies stands for every backup policy in VM.ExcludeFromBackup.
const AllPolicies = "*"

// excludedPoliciesMax is how many policies a VM can be excluded from by name.
const excludedPoliciesMax = 32

// ExcludedDisk is a disk that a VM had, and its backup omits.
type ExcludedDisk struct {
	Position  int   `json:"position"` // among all disks of the VM, from 0
	Disk      Disk  `json:"disk"`
	SizeBytes int64 `json:"size_bytes"`
}

func (v *VM) checkBackup(p *problems) {
	checkOneOf(p, "freeze", v.Freeze, "", On, Off)
	if len(v.ExcludeFromBackup) > excludedPoliciesMax {
		_ = p.add("exclude_from_backup", "names %d policies", len(v.ExcludeFromBackup)).Allow(`at most %d, or "*"`, excludedPoliciesMax)
		return
	}
	for _, name := range v.ExcludeFromBackup {
		if name != AllPolicies {
			p.addErr(CheckName("exclude_from_backup", name))
		}
	}
}

// Freezes reports whether the cluster may freeze the guest's file systems.
func (v *VM) Freezes() bool { return v.Freeze != Off }

// ExcludedFrom reports whether a backup policy skips the VM: the VM is excluded from it, or all of its disks are.
func (v *VM) ExcludedFrom(policy string) bool {
	if slices.Contains(v.ExcludeFromBackup, policy) || slices.Contains(v.ExcludeFromBackup, AllPolicies) {
		return true
	}
	return len(v.Disks) > 0 && len(v.ExcludedDisks()) == len(v.Disks)
}

// ExcludedDisks names the disks that backup policies omit.
func (v *VM) ExcludedDisks() (names []string) {
	for _, d := range v.Disks {
		if d.ExcludeFromBackup {
			names = append(names, d.Name)
		}
	}
	return names
}

// AllDisks lists the disks that the VM had, including the excluded ones.
func (d *BackupDefinition) AllDisks() []Disk {
	disks := slices.Clone(d.VM.Disks)
	for _, excluded := range d.Excluded {
		disks = slices.Insert(disks, min(max(excluded.Position, 0), len(disks)), excluded.Disk)
	}
	return disks
}

// ForVersion returns the definition without the fields that a cluster of that version cannot store.
func (d *BackupDefinition) ForVersion(version uint32) *BackupDefinition {
	if d == nil || version >= 6 {
		return d
	}
	d = d.withoutSettingsOfVersion6()
	if version == 5 {
		return d
	}
	d = d.withoutSettingsOfVersion5()
	if version == 4 {
		old := *d
		old.RecordsForks = false
		old.Volumes = slices.Clone(d.Volumes)
		for i := range old.Volumes {
			old.Volumes[i].Forks = nil
		}
		return &old
	}
	if version == 3 {
		old := *d.ForVersion(4)
		old.Hardware = nil
		old.VM.GenerationID = ""
		old.VM.HardwareVersion = min(d.VM.HardwareVersion, HardwareVersionTuned)
		for i := range old.Volumes {
			old.Volumes[i].SetAside = nil
		}
		return &old
	}
	old := &BackupDefinition{Meta: d.Meta, VM: d.VM, HardwareVersion: d.HardwareVersion}
	old.VM.GenerationID = ""
	old.VM.Freeze = ""
	old.VM.ShutdownTimeout = 0
	old.VM.HardwareVersion = 0
	old.VM.HugePages = ""
	old.VM.DedicatedCPUs = false
	old.VM.NestedVirtualization = false
	old.VM.ExcludeFromBackup = nil
	old.VM.MachineVersion = ""
	old.VM.SCSIController = ""
	old.VM.SMBIOS = SMBIOS{}
	old.VM.OVFProperties = nil
	old.VM.Hypervisor = ""
	old.VM.Standby = nil
	old.VM.XenMode = ""
	old.VM.DefaultHypervisor = ""
	old.VM.NICs = slices.Clone(d.VM.NICs)
	for i := range old.VM.NICs {
		old.VM.NICs[i].PCISlot = 0
		old.VM.NICs[i].VLANs = nil
	}
	old.VM.Disks = slices.Clone(d.VM.Disks)
	for i := range old.VM.Disks {
		old.VM.Disks[i].ExcludeFromBackup = false
		old.VM.Disks[i].WWN = ""
	}
	return old
}

func (d *BackupDefinition) withoutSettingsOfVersion6() *BackupDefinition {
	old := *d
	if d.Hardware != nil {
		old.Hardware = new(*d.Hardware)
		old.Hardware.SeedID = ""
		old.Hardware.FirstBoot = false
	}
	if d.VM.CloudInit != nil {
		old.VM.CloudInit = new(*d.VM.CloudInit)
		old.VM.CloudInit.UserDataType = ""
	}
	return &old
}

func (d *BackupDefinition) withoutSettingsOfVersion5() *BackupDefinition {
	old := *d
	old.VM.CPUWeight = 0
	old.VM.CPULimitPercent = 0
	old.VM.NICs = slices.Clone(d.VM.NICs)
	for i := range old.VM.NICs {
		old.VM.NICs[i].PhysicalSlot = 0
		old.VM.NICs[i].BytesPerSecondMax = 0
	}
	if d.VM.CloudInit == nil {
		return &old
	}
	seed := *d.VM.CloudInit
	seed.UnattendSecret = ""
	seed.Users = slices.Clone(seed.Users)
	for i := range seed.Users {
		seed.Users[i].PasswordSecret = ""
		seed.Users[i].Groups = nil
	}
	old.VM.CloudInit = &seed
	return &old
}
