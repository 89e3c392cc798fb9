// Package dedicated allocates host CPUs and huge pages to VMs. Its functions are pure: placement uses them to choose a node,
// and Apply to store the claim in the VM's instance, so that no two VMs get the same CPU.
package dedicated

import (
	"fmt"
	"math"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Need is what a VM asks for; zero: nothing.
type Need struct {
	CPUs          int
	MemoryBytes   int64
	HugePageBytes int64
}

// Wanted reports whether a VM needs a claim.
func Wanted(vm *api.VM) bool { return vm.DedicatedCPUs || vm.HugePageBytes() != 0 }

// NeedOf is the need of a VM, which may be nil.
func NeedOf(vm *api.VM) Need {
	if vm == nil || !Wanted(vm) {
		return Need{}
	}
	need := Need{MemoryBytes: vm.MemoryCeiling(), HugePageBytes: vm.HugePageBytes()}
	if vm.DedicatedCPUs {
		need.CPUs = vm.MostCPUs()
	}
	return need
}

// Held is the need that a claim was allocated for. The claim may be nil.
func Held(c *api.DedicatedClaim) Need {
	if c == nil {
		return Need{}
	}
	return Need{CPUs: c.VCPUs, MemoryBytes: c.MemoryBytes, HugePageBytes: c.HugePageBytes}
}

// Shortage is why a node cannot run a VM.
type Shortage struct {
	Field  string // of the VM
	Reason string
	Remedy string
}

// Unsupported reports a CPU capability that the VM needs and the node lacks; nil: there is none.
func Unsupported(host *api.NodeResources, vm *api.VM) *Shortage {
	if vm.NestedVirtualization && host.Nested == "" {
		return &Shortage{"nested_virtualization", "nested virtualization is not enabled", "load kvm_intel or kvm_amd with nested=1 on a node"}
	}
	bits := vm.AddressBitsNeeded()
	if host.AddressBits == 0 || bits <= host.AddressBits {
		return nil
	}
	field := "memory_bytes"
	if vm.MemoryMax != 0 {
		field = "memory_max_bytes"
	}
	size := api.FormatSize(vm.MemoryCeiling())
	return &Shortage{field, fmt.Sprintf("%s of memory needs %d address bits, the CPU has %d", size, bits, host.AddressBits),
		"choose less memory"}
}

// Allocate chooses the VM's part of a node, besides the claims that are taken. Both results are nil if the VM needs no claim.
func Allocate(host *api.NodeResources, vm *api.VM, taken []*api.DedicatedClaim) (*api.DedicatedClaim, *Shortage) {
	if !Wanted(vm) {
		return nil, nil
	}
	need := NeedOf(vm)
	claim := &api.DedicatedClaim{VCPUs: need.CPUs, MemoryBytes: need.MemoryBytes, HugePageBytes: need.HugePageBytes}
	if short := checkPages(host, need, taken); short != nil {
		return nil, short
	}
	if need.CPUs == 0 {
		return claim, nil
	}
	busy := claimedCPUs(taken)
	if all := allCPUs(host); len(all) > 0 {
		busy[all[0]] = true // its core stays with the host and the other guests
	}
	mostCPUs := 0
	var mostMemory int64
	for _, node := range host.NUMANodes {
		cpus := freeCores(node.Cores, busy, need.CPUs)
		mostCPUs = max(mostCPUs, len(cpus))
		if len(cpus) < need.CPUs {
			continue
		}
		if free := freeMemory(&node, need.HugePageBytes, taken); free > mostMemory {
			mostMemory = free
			claim.CPUs = cpus
			claim.NUMANode = node.ID
		}
	}
	const remedy = "make the VM smaller, or turn dedicated_cpus off for it or for another VM"
	switch {
	case mostCPUs < need.CPUs:
		return nil, &Shortage{"dedicated_cpus", fmt.Sprintf("%d dedicated CPUs needed, %d free on one NUMA node", need.CPUs, mostCPUs), remedy}
	case mostMemory < need.MemoryBytes:
		kind := "memory"
		if need.HugePageBytes != 0 {
			kind = "huge pages"
		}
		return nil, &Shortage{"dedicated_cpus", fmt.Sprintf("%s of %s needed on the NUMA node of the dedicated CPUs, %s free",
			api.FormatSize(need.MemoryBytes), kind, api.FormatSize(mostMemory)), remedy}
	}
	return claim, nil
}

func checkPages(host *api.NodeResources, need Need, taken []*api.DedicatedClaim) *Shortage {
	size := need.HugePageBytes
	if size == 0 {
		return nil
	}
	total := host.Memory(size)
	free := total
	for _, c := range taken {
		if c.HugePageBytes == size {
			free -= c.MemoryBytes
		}
	}
	if free >= need.MemoryBytes {
		return nil
	}
	return &Shortage{"huge_pages",
		fmt.Sprintf("%d huge pages of %s needed, %d free of %d", need.MemoryBytes/size, api.FormatSize(size), max(0, free)/size, total/size),
		fmt.Sprintf("give the VM less memory, or raise /sys/kernel/mm/hugepages/hugepages-%dkB/nr_hugepages on a node", size/api.KiB)}
}

// freeCores takes whole cores until it has the wanted number of CPUs, or none are left.
func freeCores(cores []api.CPUCore, busy map[int]bool, wanted int) (cpus []int) {
	for _, core := range cores {
		if len(cpus) < wanted && !slices.ContainsFunc(core.CPUs, func(cpu int) bool { return busy[cpu] }) {
			cpus = append(cpus, core.CPUs...)
		}
	}
	return cpus
}

// freeMemory counts the huge pages of unpinned VMs against every NUMA node, because the kernel may take them from any.
func freeMemory(node *api.NUMANode, pageBytes int64, taken []*api.DedicatedClaim) int64 {
	free := node.Memory(pageBytes)
	for _, c := range taken {
		if c.HugePageBytes == pageBytes && (c.NUMANode == node.ID || len(c.CPUs) == 0) {
			free -= c.MemoryBytes
		}
	}
	return free
}

func claimedCPUs(claims []*api.DedicatedClaim) map[int]bool {
	busy := map[int]bool{}
	for _, c := range claims {
		for _, cpu := range c.CPUs {
			busy[cpu] = true
		}
	}
	return busy
}

func allCPUs(host *api.NodeResources) (cpus []int) {
	for _, node := range host.NUMANodes {
		for _, core := range node.Cores {
			cpus = append(cpus, core.CPUs...)
		}
	}
	slices.Sort(cpus)
	return cpus
}

// SharedCPUs lists the CPUs of a node that no claim holds, in order. It is nil if no claim holds any.
func SharedCPUs(host *api.NodeResources, claims []*api.DedicatedClaim) []int {
	busy := claimedCPUs(claims)
	if len(busy) == 0 {
		return nil
	}
	return slices.DeleteFunc(allCPUs(host), func(cpu int) bool { return busy[cpu] })
}

// CPULoad is how much of its node's vCPU capacity a VM takes. A dedicated CPU takes all the vCPUs that it could have carried.
// The claim may be nil.
func CPULoad(vm *api.VM, claim *api.DedicatedClaim, overcommit float64) int64 {
	if !vm.DedicatedCPUs {
		return int64(vm.CPUs)
	}
	cpus := vm.MostCPUs()
	if claim != nil {
		cpus = len(claim.CPUs)
	}
	return int64(math.Ceil(float64(cpus) * overcommit))
}
