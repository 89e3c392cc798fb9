package api

// The sizes of huge pages in VM.HugePages.
const (
	HugePages2MiB = "2MiB"
	HugePages1GiB = "1GiB"
)

// NodeResources describes the CPUs and memory that a node can dedicate to VMs.
type NodeResources struct {
	NUMANodes   []NUMANode `json:"numa_nodes,omitzero"`
	Nested      string     `json:"nested,omitzero"`       // CPU extension for nested virtualization: vmx or svm; empty: unavailable
	AddressBits int        `json:"address_bits,omitzero"` // widest physical addresses that a guest can get; 0: unknown

	IOMMUBits int `json:"iommu_bits,omitzero" since:"4"` // widest addresses that passthrough devices can use; 0: no known limit
}

// NUMANode is a group of a host's CPUs with their local memory.
type NUMANode struct {
	ID          int       `json:"id"`
	Cores       []CPUCore `json:"cores,omitzero"`
	MemoryBytes int64     `json:"memory_bytes,omitzero"` // including huge pages
	Pages2MiB   int64     `json:"pages_2mib,omitzero"`   // reserved huge pages of 2 MiB
	Pages1GiB   int64     `json:"pages_1gib,omitzero"`   // reserved huge pages of 1 GiB
}

// CPUCore is a physical core of a host.
type CPUCore struct {
	CPUs []int `json:"cpus"` // its threads, as the kernel numbers them
}

// DedicatedClaim is the part of a node that is reserved for one VM.
type DedicatedClaim struct {
	CPUs          []int `json:"cpus,omitzero"`      // host CPUs in the order of the vCPUs, and then unused threads of the last core
	VCPUs         int   `json:"vcpus,omitzero"`     // number of pinned vCPUs
	NUMANode      int   `json:"numa_node,omitzero"` // with cpus: their NUMA node, which also provides the memory
	MemoryBytes   int64 `json:"memory_bytes"`
	HugePageBytes int64 `json:"huge_page_bytes,omitzero"` // page size of that memory; 0: ordinary pages
}

// Memory is how many bytes the NUMA node has in huge pages of a size, or in ordinary pages for size 0.
func (n *NUMANode) Memory(pageBytes int64) int64 {
	switch pageBytes {
	case 2 * MiB:
		return n.Pages2MiB * pageBytes
	case GiB:
		return n.Pages1GiB * pageBytes
	}
	return n.MemoryBytes - n.Memory(2*MiB) - n.Memory(GiB)
}

// Memory is the sum of NUMANode.Memory.
func (r *NodeResources) Memory(pageBytes int64) (bytes int64) {
	for i := range r.NUMANodes {
		bytes += r.NUMANodes[i].Memory(pageBytes)
	}
	return bytes
}

// HugeMemory is how many bytes the node has reserved as huge pages.
func (r *NodeResources) HugeMemory() int64 { return r.Memory(2*MiB) + r.Memory(GiB) }

// Equal reports whether two nodes found the same.
func (r *NodeResources) Equal(other *NodeResources) bool { return sameJSON(r, other) }

// HugePageBytes is the size of the pages that back the VM's memory; 0: ordinary pages.
func (v *VM) HugePageBytes() int64 {
	switch v.HugePages {
	case HugePages2MiB:
		return 2 * MiB
	case HugePages1GiB:
		return GiB
	}
	return 0
}

// OrdinaryMemory is the part of MostMemory that does not come from huge pages.
func (v *VM) OrdinaryMemory() int64 {
	if v.HugePageBytes() != 0 {
		return 0
	}
	return v.MostMemory()
}

func (v *VM) checkHugePages(p *problems) {
	checkOneOf(p, "huge_pages", v.HugePages, "", HugePages2MiB, HugePages1GiB, Off)
	size := v.HugePageBytes()
	if size == 0 {
		return
	}
	if v.MemoryBytes%size != 0 {
		_ = p.add("memory_bytes", "is not a whole number of huge pages").Allow("a multiple of %s", FormatSize(size))
	}
	if v.MemoryMax != 0 {
		_ = p.add("huge_pages", "cannot be combined with memory_max, because the memory is reserved at the start").Do("remove one of them")
	}
}
