package api

import (
	"math/bits"
	"slices"
)

// CPUModelsMax is how many CPU models a node lists.
const CPUModelsMax = 256

// CPUFeaturesMax is how many CPU features a node lists.
const CPUFeaturesMax = 64

// GuestCPUsMax is how many vCPUs a guest can be started with. More need an IOMMU with interrupt remapping, which VMs
// do not have. CPUsMax is the larger limit that stored VMs are validated with.
const GuestCPUsMax = 255

// HardwareVersionNew is the Instance.HardwareVersion of a VM that is first placed under cluster version 2.
const HardwareVersionNew = 2

// HardwareVersionTuned is the Instance.HardwareVersion of a VM that is first placed under cluster version 3. It adds
// several queues for virtio NICs, free page reporting and a larger physical address space.
const HardwareVersionTuned = 3

// HardwareVersionStable is the Instance.HardwareVersion of a VM that is first placed under cluster version 4.
// docs/guide/vms.md lists what it adds.
const HardwareVersionStable = 4

// NextHardwareVersion is the hardware version of the VM's next start, from 1. The instance may be nil.
func (v *VM) NextHardwareVersion(i *Instance) int {
	switch {
	case v.HardwareVersion != 0:
		return v.HardwareVersion
	case i == nil || i.Gen == 0: // never placed
		return HardwareVersionStable
	}
	return max(i.HardwareVersion, 1)
}

// AddressBitsNeeded is the width of physical addresses that the VM's memory needs; 0: QEMU's default of 40 bits is enough.
func (v *VM) AddressBitsNeeded() int {
	const (
		pciWindows     = 35 * GiB   // below 4 GiB and above the memory, with alignment
		moduleSlots    = 32 * GiB   // QEMU reserves 1 GiB for the alignment of each
		hyperTransport = 1012 * GiB // with an AMD CPU, QEMU moves memory that would reach this range above 1 TiB
	)
	top := v.MemoryCeiling() + pciWindows
	if v.MemoryGrowth == GrowthHotplug {
		top += moduleSlots
	}
	if top <= hyperTransport {
		return 0
	}
	return bits.Len64(uint64(top + TiB - 1))
}

// CheckCPUCount refuses more vCPUs than a guest can start with, unless the VM had as many before, which may be nil.
func (v *VM) CheckCPUCount(before *VM) *Error {
	most := v.MostCPUs()
	if most <= GuestCPUsMax || before != nil && most <= before.MostCPUs() {
		return nil
	}
	field := "cpus_max"
	if v.CPUs > GuestCPUsMax {
		field = "cpus"
	}
	return Invalid(field, "is %d, more vCPUs than a guest can start with", most).Allow("at most %d", GuestCPUsMax)
}

// SharedCPUFeatures returns the CPU features that the named node and every node with KVM can give to a guest.
func SharedCPUFeatures(nodes []*Node, name string) []string {
	at := slices.IndexFunc(nodes, func(n *Node) bool { return n.Name == name })
	if at < 0 {
		return nil
	}
	shared := slices.Clone(nodes[at].CPUFeatures)
	for _, n := range nodes {
		if !n.Witness && n.Hypervisor.Acceleration == "kvm" && len(n.CPUModels) > 0 {
			shared = slices.DeleteFunc(shared, func(f string) bool { return !slices.Contains(n.CPUFeatures, f) })
		}
	}
	if len(shared) == 0 {
		return nil
	}
	return shared
}

// CPULevels are the levels of x86-64, lowest first.
func CPULevels() []string { return []string{CPULevel1, CPULevel2, CPULevel3, CPULevel4} }

// CPUBaseline is the CPU model that guests get whose VM names none: the one
// that the settings name, else the highest level of x86-64 that every node
// with KVM can give, so that a guest can move between all of them. It is empty
// where no node has KVM: software emulation gives all it can emulate, which is
// the same everywhere. A node that joins with an older CPU lowers it for the
// guests that are started from then on.
func CPUBaseline(config *Config, nodes []*Node) string {
	if config != nil && config.CPUBaseline != "" {
		return config.CPUBaseline
	}
	best := ""
	for _, level := range CPULevels() {
		asked := false
		for _, n := range nodes {
			if n.Witness || n.Hypervisor.Acceleration != "kvm" || len(n.CPUModels) == 0 {
				continue
			}
			if !slices.Contains(n.CPUModels, level) {
				return best
			}
			asked = true
		}
		if asked {
			best = level
		}
	}
	return best
}

// GuestCPU is the model that a guest of the VM is given, with the cluster's
// baseline. It is empty for whatever its node has.
func (v *VM) GuestCPU(baseline string) string {
	if !v.Supports(CapCPUModel) {
		return ""
	}
	switch v.CPUModel {
	case "":
		if v.NestedVirtualization { // the levels of x86-64 lack nested paging
			return ""
		}
		return baseline
	case CPUHost:
		return ""
	}
	return v.CPUModel
}
