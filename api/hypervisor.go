package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The hypervisors that a VM can run on. HypervisorKVM includes QEMU's software emulation.
const (
	HypervisorKVM = "kvm"
	HypervisorXen = "xen"
)

// The virtualization modes of a Xen guest.
const (
	XenHVM = "hvm" // a whole PC with firmware and emulated devices
	XenPVH = "pvh" // hardware virtualization without emulated devices
	XenPV  = "pv"  // paravirtualization, which needs no CPU support
)

// xenCPUsMax is how many vCPUs Xen gives to an HVM or PVH guest.
const xenCPUsMax = 128

// Capability names a feature that not every hypervisor has.
type Capability string

// The capabilities. The table capabilities describes them.
const (
	CapCeph             Capability = "ceph"
	CapReadOnlyQCOW2    Capability = "read_only_qcow2"
	CapLiveMigration    Capability = "live_migration"
	CapPVLiveMigration  Capability = "pv_live_migration"
	CapLivePoolSnapshot Capability = "live_pool_snapshot"
	CapLiveFileSnapshot Capability = "live_file_snapshot"
	CapMemorySnapshot   Capability = "memory_snapshot"
	CapLiveDiskCopy     Capability = "live_disk_copy"
	CapLiveResize       Capability = "live_resize"
	CapLiveRestore      Capability = "live_restore"
	CapMigrationTuning  Capability = "migration_tuning"
	CapLease            Capability = "ha_lease"
	CapStorageFencing   Capability = "ha_storage"
	CapHotplug          Capability = "hotplug"
	CapMemoryOvercommit Capability = "memory_overcommit"
	CapTPM              Capability = "tpm"
	CapSecureBoot       Capability = "secure_boot"
	CapUEFIVariables    Capability = "uefi_variables"
	CapPassthrough      Capability = "passthrough"
	CapDedicated        Capability = "dedicated"
	CapNested           Capability = "nested"
	CapCPUModel         Capability = "cpu_model"
	CapIOLimits         Capability = "io_limits"
	CapDeviceIdentity   Capability = "device_identity"
	CapRateLimits       Capability = "rate_limits"
)

// HypervisorFeature says whether a hypervisor has a capability.
type HypervisorFeature struct {
	Name        Capability `json:"name"`
	Description string     `json:"description"`
	Supported   bool       `json:"supported"`
	Reason      string     `json:"reason,omitzero"`   // why it is not supported
	Settings    []string   `json:"settings,omitzero"` // fields of a VM that can ask for it
}

// capabilities describes each capability, in the order of the guide's table.
var capabilities = []HypervisorFeature{
	{Name: CapCeph, Description: "disks in Ceph pools"},
	{Name: CapReadOnlyQCOW2, Description: "read-only disks in format qcow2"},
	{Name: CapLiveMigration, Description: "live migration on a shared pool"},
	{Name: CapPVLiveMigration, Description: "live migration of guests without hardware virtualization"},
	{Name: CapLivePoolSnapshot, Description: "snapshots and backups of a running VM in a block pool"},
	{Name: CapLiveFileSnapshot, Description: "snapshots and backups of a running VM in a directory pool"},
	{Name: CapMemorySnapshot, Description: "snapshots with memory", Settings: []string{"snapshots.memory"}},
	{Name: CapLiveDiskCopy, Description: "moving the disks of a running VM"},
	{Name: CapLiveResize, Description: "growing the disk of a running VM"},
	{Name: CapLiveRestore, Description: "live restore"},
	{Name: CapMigrationTuning, Description: "a downtime limit or auto-converge for migrations"},
	{Name: CapLease, Description: "HA with a lease", Settings: []string{"ha"}},
	{Name: CapStorageFencing, Description: "HA with storage fencing", Settings: []string{"ha"}},
	{Name: CapHotplug, Description: "hot-plug of vCPUs, memory and devices", Settings: []string{"cpus_max", "memory_growth"}},
	{Name: CapMemoryOvercommit, Description: "memory overcommit"},
	{Name: CapTPM, Description: "a virtual TPM", Settings: []string{"tpm"}},
	{Name: CapSecureBoot, Description: "Secure Boot", Settings: []string{"secure_boot"}},
	{Name: CapUEFIVariables, Description: "persistent UEFI variables"},
	{Name: CapPassthrough, Description: "device passthrough", Settings: []string{"devices"}},
	{Name: CapDedicated, Description: "dedicated CPUs and huge pages", Settings: []string{"dedicated_cpus", "huge_pages"}},
	{Name: CapNested, Description: "nested virtualization", Settings: []string{"nested_virtualization"}},
	{Name: CapCPUModel, Description: "a chosen CPU model or topology", Settings: []string{"cpu_model", "cpu_topology"}},
	{Name: CapIOLimits, Description: "disk I/O limits and write-through caching"},
	{Name: CapDeviceIdentity, Description: "chosen serial numbers, SMBIOS data, PCI slots, SCSI controllers and machine versions",
		Settings: []string{"smbios", "machine_version", "scsi_controller", "generation_id"}},
	{Name: CapRateLimits, Description: "CPU weights, CPU limits and NIC rate limits", Settings: []string{"cpu_weight", "cpu_limit_percent"}},
}

// lacks is the one declaration of what each hypervisor cannot do, with the reason. It has all other capabilities.
// Apply depends on it, so a change needs a new cluster version once this one is released.
var lacks = map[string]map[Capability]string{
	HypervisorKVM: {},
	HypervisorXen: {
		CapCeph:             "Xen would write the Ceph key to a command line and a log",
		CapReadOnlyQCOW2:    "Xen's QEMU opens only raw disks read-only",
		CapPVLiveMigration:  "Debian's Xen cannot track the memory that a PV guest changes",
		CapLiveFileSnapshot: "libvirt's Xen driver cannot snapshot a disk file that is in use",
		CapMemorySnapshot:   "libvirt's Xen driver has no snapshots",
		CapLiveDiskCopy:     "libvirt's Xen driver cannot mirror a disk",
		CapLiveResize:       "libvirt's Xen driver cannot resize a disk",
		CapLiveRestore:      "libvirt's Xen driver cannot fill a disk that is in use",
		CapMigrationTuning:  "Xen decides when to pause the guest",
		CapLease:            "the supervisor cannot stop a Xen guest, and Xen does not lock disks",
		CapStorageFencing:   "a Xen guest reopens its disks at each reboot, which would escape the fence",
		CapHotplug:          "hardware changes apply at the next start",
		CapMemoryOvercommit: "Xen allocates a guest's memory at its start",
		CapTPM:              "libvirt's Xen driver has no TPM",
		CapSecureBoot:       "Xen's UEFI firmware cannot store keys",
		CapUEFIVariables:    "Xen's UEFI firmware has no variable store",
		CapPassthrough:      "device pools use VFIO, which Xen does not",
		CapDedicated:        "dom0 does not own the machine's CPUs and memory",
		CapNested:           "it is experimental in Xen",
		CapCPUModel:         "Xen guests see the host's CPU",
		CapIOLimits:         "Xen's disk backends have no such settings",
		CapDeviceIdentity:   "Xen presents its own devices",
		CapRateLimits:       "Xen's scheduler and network backend use other settings",
	},
}

// Hypervisors lists the hypervisors that a VM can name.
func Hypervisors() []string { return []string{HypervisorKVM, HypervisorXen} }

// HypervisorTitle is the name of a hypervisor in a sentence. An empty name is KVM, as in all functions here.
func HypervisorTitle(hypervisor string) string {
	if hypervisor == HypervisorXen {
		return "Xen"
	}
	return "KVM"
}

// Supports reports whether a hypervisor has a capability.
func Supports(hypervisor string, c Capability) bool { return lacks[hypervisor][c] == "" }

// FeaturesOf lists all capabilities, and whether the hypervisor has them.
func FeaturesOf(hypervisor string) []HypervisorFeature {
	features := slices.Clone(capabilities)
	for i, f := range features {
		features[i].Supported = Supports(hypervisor, f.Name)
		features[i].Reason = lacks[hypervisor][f.Name]
	}
	return features
}

// Unsupported is the refusal of a capability, with CodeInvalid and the reason; nil: the hypervisor has it.
func Unsupported(hypervisor string, c Capability) *Error {
	if Supports(hypervisor, c) {
		return nil
	}
	i := slices.IndexFunc(capabilities, func(f HypervisorFeature) bool { return f.Name == c })
	return Errorf(CodeInvalid, "%s nodes do not support %s: %s", HypervisorTitle(hypervisor), capabilities[i].Description,
		lacks[hypervisor][c])
}

// Type is the hypervisor that the node runs: HypervisorKVM or HypervisorXen.
func (h HypervisorInfo) Type() string {
	if h.Acceleration == HypervisorXen {
		return HypervisorXen
	}
	return HypervisorKVM
}

// Runs reports whether the node has the hypervisor and the mode that a VM asks for.
func (h HypervisorInfo) Runs(vm *VM) bool {
	return h.Type() == vm.HypervisorType() && (!h.PVOnly || vm.XenMode == XenPV)
}

// Mismatch says why Runs is false, as the end of a sentence about the node.
func (h HypervisorInfo) Mismatch(vm *VM) string {
	if h.Type() == vm.HypervisorType() {
		return "runs only PV guests, because it has no hardware virtualization"
	}
	return fmt.Sprintf("runs %s, but the VM's hypervisor is %s", HypervisorTitle(h.Type()), vm.HypervisorType())
}

// HypervisorType is the hypervisor that the VM runs on: HypervisorKVM or HypervisorXen.
func (v *VM) HypervisorType() string { return cmp.Or(v.Hypervisor, v.DefaultHypervisor, HypervisorKVM) }

// Supports reports whether the VM's hypervisor has a capability.
func (v *VM) Supports(c Capability) bool { return Supports(v.HypervisorType(), c) }

// Paravirtual reports whether the guest has neither firmware nor emulated devices.
func (v *VM) Paravirtual() bool { return v.XenMode == XenPV || v.XenMode == XenPVH }

// RelocationTask names the migration that this revision of the VM has started, if it needed a node with another hypervisor.
func (v *VM) RelocationTask() string { return fmt.Sprintf("move-%s-%d", v.ID, v.Modified) }

// ReasonStranded begins the reason of an instance whose node lacks the VM's hypervisor, unless a migration is under way.
const ReasonStranded = "cannot start here: "

// Stranded reports whether the instance has that reason.
func (i *Instance) Stranded() bool {
	return i.Migration == nil && strings.HasPrefix(i.Reason, ReasonStranded)
}

// CheckHypervisor is the part of Validate that depends on the hypervisor.
func (v *VM) CheckHypervisor() error {
	var p problems
	v.checkHypervisor(&p)
	return p.err()
}

func (v *VM) checkHypervisor(p *problems) {
	checkOneOf(p, "hypervisor", v.Hypervisor, "", HypervisorKVM, HypervisorXen)
	checkOneOf(p, "default_hypervisor", v.DefaultHypervisor, "", HypervisorXen)
	checkOneOf(p, "xen_mode", v.XenMode, "", XenHVM, XenPVH, XenPV)
	if v.XenMode != "" && v.HypervisorType() == HypervisorKVM {
		_ = p.add("xen_mode", "requires hypervisor xen").Do("set hypervisor to xen, or remove xen_mode")
	}
	if len(lacks[v.HypervisorType()]) == 0 {
		return
	}
	v.eachNeed(func(field string, c Capability, needed bool) {
		if !needed || v.Supports(c) {
			return
		}
		err := Unsupported(v.HypervisorType(), c).At(field).Do("remove the setting, or use hypervisor kvm")
		if field == "ha" {
			err = err.Do("set ha to none: the VM then fails over once a BMC or an operator has confirmed that its host is off")
		}
		p.addErr(err)
	})
	if v.CPUs > xenCPUsMax && v.XenMode != XenPV {
		_ = p.add("cpus", "is %d", v.CPUs).Allow("at most %d on Xen", xenCPUsMax)
	}
	if v.Paravirtual() {
		v.checkParavirtual(p)
	} else {
		v.checkEmulatedDrives(p)
	}
}

// eachNeed calls need for each setting that can ask for a capability.
func (v *VM) eachNeed(need func(field string, c Capability, needed bool)) {
	need("ha", CapLease, v.HA == HALease)
	need("ha", CapStorageFencing, v.HA == HAStorage)
	need("snapshots.memory", CapMemorySnapshot, v.Snapshots != nil && v.Snapshots.Memory)
	need("cpus_max", CapHotplug, v.CPUsMax > v.CPUs)
	need("memory_growth", CapHotplug, v.MemoryGrowth == GrowthHotplug)
	need("tpm", CapTPM, v.TPM)
	need("secure_boot", CapSecureBoot, v.SecureBoot == On)
	need("devices", CapPassthrough, len(v.Devices) > 0)
	need("dedicated_cpus", CapDedicated, v.DedicatedCPUs)
	need("huge_pages", CapDedicated, v.HugePageBytes() != 0)
	need("nested_virtualization", CapNested, v.NestedVirtualization)
	need("cpu_model", CapCPUModel, v.CPUModel != "" && v.CPUModel != CPUHost)
	need("cpu_topology", CapCPUModel, v.CPUTopology != CPUTopology{})
	need("smbios", CapDeviceIdentity, v.SMBIOS != SMBIOS{})
	need("machine_version", CapDeviceIdentity, v.MachineVersion != "")
	need("generation_id", CapDeviceIdentity, v.GenerationID == On)
	need("scsi_controller", CapDeviceIdentity, cmp.Or(v.SCSIController, SCSIVirtio) != SCSIVirtio)
	for i, d := range v.Disks[:min(len(v.Disks), DisksMax)] {
		disk := fmt.Sprintf("disks[%d]", i)
		need(disk, CapIOLimits, d.IOLimits != IOLimits{})
		need(disk+".cache", CapIOLimits, d.Cache == "writethrough")
		need(disk+".serial", CapDeviceIdentity, d.Serial != "")
		need(disk+".wwn", CapDeviceIdentity, d.WWN != "")
	}
	for i, n := range v.NICs[:min(len(v.NICs), NICsMax)] {
		need(fmt.Sprintf("nics[%d].pci_slot", i), CapDeviceIdentity, n.PCISlot != 0)
		need(fmt.Sprintf("nics[%d].physical_slot", i), CapDeviceIdentity, n.PhysicalSlot != 0)
		need(fmt.Sprintf("nics[%d].bytes_per_second_max", i), CapRateLimits, n.BytesPerSecondMax != 0)
	}
	need("cpu_weight", CapRateLimits, v.CPUWeight != 0)
	need("cpu_limit_percent", CapRateLimits, v.CPULimitPercent != 0)
}

// checkParavirtual refuses the settings that need firmware or emulated devices.
func (v *VM) checkParavirtual(p *problems) {
	needsHVM := func(field, what string, needed bool) {
		if needed {
			_ = p.add(field, "%s requires xen_mode hvm: a %s guest has no firmware or emulated devices", what, v.XenMode)
		}
	}
	needsHVM("os", "Windows", v.OS == OSWindows)
	needsHVM("firmware", "UEFI", v.Firmware == "uefi")
	needsHVM("graphics", "a VNC display", v.Graphics == GraphicsVNC)
	for i, n := range v.NICs[:min(len(v.NICs), NICsMax)] {
		needsHVM(fmt.Sprintf("nics[%d].boot_order", i), "network boot", n.BootOrder > 0)
	}
}

// checkEmulatedDrives refuses an HVM guest whose drives do not fit the IDE controller that Xen emulates.
func (v *VM) checkEmulatedDrives(p *problems) {
	emulated := func(d *Disk) bool { return d.Bus == "sata" || d.Bus == BusIDE }
	boot := v.BootDisk()
	drives := len(v.CDROMs)
	for i, d := range v.Disks {
		boots := boot != nil && boot.Name == d.Name
		if boots && d.ReadOnly {
			_ = p.add(fmt.Sprintf("disks[%d].read_only", i), "is not supported for the boot disk of a Xen HVM guest")
		}
		if boots || emulated(&d) {
			drives++
		}
	}
	if len(v.OVFProperties) > 0 || v.CloudInit != nil && (v.OS == OSWindows || boot != nil && emulated(boot)) {
		drives++
	}
	if drives > IDEDevicesMax {
		_ = p.add("disks", "need %d emulated drives on Xen, with the boot disk, CD-ROM drives and cloud-init", drives).
			Allow("at most %d", IDEDevicesMax).Do("use bus virtio for data disks, or remove a CD-ROM drive")
	}
}
