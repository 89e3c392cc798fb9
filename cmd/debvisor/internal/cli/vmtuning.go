package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// tuningFlags adds the settings that vm create and vm set share.
func tuningFlags(cmd *cobra.Command, vm *api.VM) {
	s := cmd.Flags()
	s.DurationVar(&vm.ShutdownTimeout, "shutdown-timeout", 0,
		"time that the guest gets to shut down (default: 1m, or 10m for new Windows VMs)")
	s.IntVar(&vm.HardwareVersion, "hardware-version", 0,
		fmt.Sprintf("version of the virtual hardware, 1 to %d (default: the newest at the VM's first start)", api.HardwareVersionStable))
	s.StringVar(&vm.HugePages, "huge-pages", "", "back the memory with the node's reserved huge pages: 2MiB, 1GiB or off (default)")
	s.BoolVar(&vm.DedicatedCPUs, "dedicated-cpus", false, "pin each vCPU to a host CPU that no other VM uses, on one NUMA node")
	s.IntVar(&vm.CPUWeight, "cpu-weight", 0, "share of a busy node's CPUs relative to other VMs, 2 to 10000 (default: 100)")
	s.IntVar(&vm.CPULimitPercent, "cpu-limit", 0, "percentage of a host CPU that each vCPU may use, 1 to 100; 0: no limit")
	s.BoolVar(&vm.NestedVirtualization, "nested-virtualization", false, "let the guest run its own VMs")
	s.StringVar(&vm.MachineVersion, "machine-version", "", "QEMU machine version, e.g. 7.2 (default: the newest that its nodes share)")
	s.StringVar(&vm.GenerationID, "generation-id", "",
		"VM generation ID, by which the guest detects a rollback: on or off (default: on from hardware version 4)")
	s.StringVar(&vm.SCSIController, "scsi-controller", "", "controller of the SCSI disks: virtio (default), lsi, megasas or pvscsi")
	s.StringVar(&vm.SMBIOS.UUID, "smbios-uuid", "", "system UUID shown to the guest (default: the VM's ID)")
	s.StringVar(&vm.Hypervisor, "hypervisor", "", "hypervisor: kvm (default) or xen; a change moves the stopped VM to such a node")
	s.StringVar(&vm.XenMode, "xen-mode", "", "virtualization mode on Xen: hvm (default), pvh or pv")
	_ = cmd.RegisterFlagCompletionFunc("hypervisor", cobra.FixedCompletions(api.Hypervisors(), cobra.ShellCompDirectiveNoFileComp))
	modes := []string{api.XenHVM, api.XenPVH, api.XenPV}
	_ = cmd.RegisterFlagCompletionFunc("xen-mode", cobra.FixedCompletions(modes, cobra.ShellCompDirectiveNoFileComp))
	sizes := []string{api.HugePages2MiB, api.HugePages1GiB, api.Off}
	_ = cmd.RegisterFlagCompletionFunc("huge-pages", cobra.FixedCompletions(sizes, cobra.ShellCompDirectiveNoFileComp))
}

// hardwareText shows the hardware version of a VM, and the resources of its node that it does not share.
func hardwareText(r *vmRow) string {
	parts := []string{fmt.Sprint("version ", r.NextHardwareVersion(r.Instance))}
	if i := r.Instance; r.DedicatedCPUs && i != nil && i.Dedicated != nil {
		parts = append(parts, fmt.Sprintf("dedicated CPUs %v on NUMA node %d", i.Dedicated.CPUs, i.Dedicated.NUMANode))
	} else if r.DedicatedCPUs {
		parts = append(parts, "dedicated CPUs")
	}
	if size := r.HugePageBytes(); size != 0 {
		parts = append(parts, "huge pages of "+api.FormatSize(size))
	}
	kept := r.Instance.KeptHardware()
	if r.MachineVersion == "" && r.OS == api.OSWindows && kept.MachineVersion != "" {
		parts = append(parts, "machine version "+kept.MachineVersion)
	}
	if r.Instance != nil && r.Instance.MachineType != "" {
		parts = append(parts, "running as "+r.Instance.MachineType)
	}
	if kept.GenerationID != "" {
		parts = append(parts, "generation ID "+kept.GenerationID)
	}
	if r.SCSIController != "" {
		parts = append(parts, "SCSI controller "+r.SCSIController)
	}
	if r.OS == api.OSWindows && r.CloudInit != nil {
		parts = append(parts, "cloud-init CD-ROM")
	}
	if r.CPUWeight != 0 {
		parts = append(parts, fmt.Sprint("CPU weight ", r.CPUWeight))
	}
	if r.CPULimitPercent != 0 {
		parts = append(parts, fmt.Sprintf("each vCPU limited to %d%%", r.CPULimitPercent))
	}
	if r.NestedVirtualization {
		parts = append(parts, "nested virtualization")
	}
	return strings.Join(parts, ", ")
}

func hugePagesText(n *api.Node) string {
	var parts []string
	for _, size := range []int64{2 * api.MiB, api.GiB} {
		if bytes := n.Resources.Memory(size); bytes > 0 {
			parts = append(parts, fmt.Sprintf("%s in pages of %s", api.FormatSize(bytes), api.FormatSize(size)))
		}
	}
	return dash(strings.Join(parts, ", "))
}

func reservedMemoryText(n *api.Node) string {
	if n.Capacity.ReservedBytes == 0 {
		return "-"
	}
	return api.FormatSize(n.Capacity.ReservedBytes)
}
