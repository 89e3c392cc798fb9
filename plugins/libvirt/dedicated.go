package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const (
	hostCPUsMax          = 8192 // NR_CPUS of Debian's kernel
	allocationThreadsMax = 8    // that clear a guest's huge pages at its start
)

var _ plugins.Confiner = (*Hypervisor)(nil)

type memoryBackingXML struct {
	Page       *hugePageXML   `xml:"hugepages>page"`
	Source     *modelTypeXML  `xml:"source"`
	Allocation *allocationXML `xml:"allocation"`
}

type hugePageXML struct {
	SizeKiB int64 `xml:"size,attr"`
}

type allocationXML struct {
	Threads int `xml:"threads,attr"`
}

type cpuTuneXML struct {
	Shares    uint64   `xml:"shares,omitempty"`
	Period    int64    `xml:"period,omitempty"`
	Quota     int64    `xml:"quota,omitempty"`
	VCPUs     []pinXML `xml:"vcpupin"`
	Emulator  *pinXML  `xml:"emulatorpin"`
	IOThreads []pinXML `xml:"iothreadpin"`
}

type pinXML struct {
	VCPU     string `xml:"vcpu,attr,omitempty"`
	IOThread string `xml:"iothread,attr,omitempty"`
	CPUSet   string `xml:"cpuset,attr"`
}

type numaTuneXML struct {
	Memory numaMemoryXML `xml:"memory"`
}

type numaMemoryXML struct {
	Mode    string `xml:"mode,attr"`
	NodeSet string `xml:"nodeset,attr"`
}

func checkHostCPUs(cpus []int) error {
	for _, cpu := range cpus {
		if cpu < 0 || cpu >= hostCPUsMax {
			return api.Invalid("dedicated_cpus", "invalid host CPU %d", cpu).Allow("0 to %d", hostCPUsMax-1)
		}
	}
	return nil
}

// checkDedicated refuses resources that a guest with this much memory cannot start with.
func checkDedicated(want plugins.Dedicated, memoryKiB int64) error {
	if page := want.HugePageBytes; page != 0 && memoryKiB*api.KiB%page != 0 {
		return api.Invalid("memory_bytes", "%d MiB is not a whole number of huge pages", memoryKiB/api.KiB).
			Allow("a multiple of %s", api.FormatSize(page))
	}
	return checkHostCPUs(slices.Concat(want.CPUs, want.SharedCPUs))
}

// addDedicated binds the guest to resources of the host. libvirt applies the CPU set of the vcpu element to every thread
// without a pin of its own, and the memory settings also to modules that are plugged in later.
func (d *domainXML) addDedicated(spec plugins.DomainSpec, _ machine) {
	want := spec.Dedicated
	d.VCPU.CPUSet = cpuList(want.SharedCPUs)
	if want.HugePageBytes > 0 {
		d.MemoryBacking = &memoryBackingXML{
			Page:       &hugePageXML{SizeKiB: want.HugePageBytes / api.KiB},
			Source:     &modelTypeXML{Type: "memfd"}, // needs no mounted hugetlbfs
			Allocation: &allocationXML{Threads: min(d.VCPU.Value, allocationThreadsMax)},
		}
	}
	if len(want.CPUs) == 0 {
		return
	}
	d.CPUTune = &cpuTuneXML{}
	for vcpu, cpu := range want.CPUs[:min(len(want.CPUs), d.VCPU.Value)] {
		d.CPUTune.VCPUs = append(d.CPUTune.VCPUs, pinXML{VCPU: strconv.Itoa(vcpu), CPUSet: strconv.Itoa(cpu)})
	}
	// Other guests may have filled the node's ordinary memory, and a strict binding would then wake the OOM killer.
	d.NUMATune = &numaTuneXML{Memory: numaMemoryXML{Mode: "preferred", NodeSet: strconv.Itoa(want.NUMANode)}}
	if want.HugePageBytes > 0 {
		d.NUMATune.Memory.Mode = "strict"
	}
}

// hugePageKiB is zero for a guest with ordinary pages.
func (d *domainXML) hugePageKiB() int64 {
	if d.MemoryBacking == nil || d.MemoryBacking.Page == nil {
		return 0
	}
	return d.MemoryBacking.Page.SizeKiB
}

// setDedicated replaces the resources that a definition had on another host, or at the time of a snapshot.
func (e *element) setDedicated(want plugins.Dedicated) error {
	vcpu := e.child("vcpu")
	if vcpu == nil {
		return nil
	}
	count, err := strconv.Atoi(strings.TrimSpace(vcpu.Text))
	if err != nil || count < 1 {
		return api.Invalid("cpus", "invalid value %.20q", vcpu.Text)
	}
	d := &domainXML{VCPU: vcpuXML{Value: count}}
	d.addDedicated(plugins.DomainSpec{Dedicated: want}, machine{})
	fresh, err := elementOf("domain", d)
	if err != nil {
		return err
	}
	vcpu.setAttr("cpuset", d.VCPU.CPUSet)
	e.replaceBelow("cputune", fresh, "vcpupin", "emulatorpin", "iothreadpin")
	e.replaceBelow("numatune", fresh, "memory", "memnode")
	e.replaceBelow("memoryBacking", fresh, "hugepages", "allocation") // libvirt refuses a change of its source
	return nil
}

// replaceBelow replaces the named children of a section with those that the section has in another definition.
func (e *element) replaceBelow(section string, other *element, names ...string) {
	target := e.child(section)
	if target == nil {
		target = &element{}
		target.XMLName.Local = section
		e.Children = append(e.Children, target)
	}
	for _, name := range names {
		target.drop(name)
	}
	for _, c := range cmp.Or(other.child(section), &element{}).Children {
		if slices.Contains(names, c.XMLName.Local) {
			target.Children = append(target.Children, c)
		}
	}
	if len(target.Children) == 0 {
		e.drop(section)
	}
}

// cpuList formats CPUs as libvirt does, e.g. "0-3,8".
func cpuList(cpus []int) string {
	cpus = slices.Compact(slices.Sorted(slices.Values(cpus)))
	var ranges []string
	for len(cpus) > 0 {
		n := 1
		for n < len(cpus) && cpus[n] == cpus[0]+n {
			n++
		}
		text := strconv.Itoa(cpus[0])
		if n > 1 {
			text += "-" + strconv.Itoa(cpus[n-1])
		}
		ranges = append(ranges, text)
		cpus = cpus[n:]
	}
	return strings.Join(ranges, ",")
}

// Confine implements plugins.Confiner.
func (h *Hypervisor) Confine(ctx context.Context, id string, shared []int) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	if !api.Supports(h.hypervisor(), api.CapDedicated) {
		return nil // no guest has CPUs that others must avoid
	}
	if err := checkHostCPUs(shared); err != nil {
		return err
	}
	return h.exclusive(ctx, id, func(ctx context.Context) error {
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, id)
		if err != nil || f == nil || !f.executing() {
			return err
		}
		if len(shared) == 0 && (f.adopted() || !f.xml.hasPins()) {
			return nil // the pins of an adopted guest may be its administrator's
		}
		return c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error { return confine(l, f, shared) })
	})
}

func (d *domainXML) hasPins() bool {
	tune := cmp.Or(d.CPUTune, &cpuTuneXML{})
	return d.VCPU.CPUSet != "" || tune.Emulator != nil || len(tune.VCPUs)+len(tune.IOThreads) > 0
}

// confine pins the threads that are not on the shared CPUs yet.
func confine(l *libvirt.Libvirt, f *found, shared []int) error {
	mask, list, err := onlineAmong(l, shared)
	if err != nil {
		return err
	}
	tune := cmp.Or(f.xml.CPUTune, &cpuTuneXML{})
	pins := map[string]string{}
	for _, pin := range tune.VCPUs {
		pins[pin.VCPU] = pin.CPUSet
	}
	dedicated := f.xml.NUMATune != nil && !f.adopted()
	for vcpu := range f.xml.VCPU.Value {
		if dedicated || cmp.Or(pins[strconv.Itoa(vcpu)], f.xml.VCPU.CPUSet) == list {
			continue
		}
		if err := l.DomainPinVcpuFlags(f.handle, uint32(vcpu), mask, uint32(libvirt.DomainAffectLive)); err != nil {
			return err
		}
	}
	emulator := cmp.Or(tune.Emulator, &pinXML{CPUSet: f.xml.VCPU.CPUSet})
	if emulator.CPUSet == list && !slices.ContainsFunc(tune.IOThreads, func(p pinXML) bool { return p.CPUSet != list }) {
		return nil
	}
	threads, _, err := l.DomainGetIothreadInfo(f.handle, libvirt.DomainAffectLive)
	if err != nil {
		return err
	}
	for _, thread := range threads {
		if err := l.DomainPinIothread(f.handle, thread.IothreadID, mask, libvirt.DomainAffectLive); err != nil {
			return err
		}
	}
	return l.DomainPinEmulator(f.handle, mask, libvirt.DomainAffectLive)
}

// onlineAmong returns the given CPUs that are online, as a bit mask and as a list. Empty stands for all CPUs.
func onlineAmong(l *libvirt.Libvirt, cpus []int) (mask []byte, list string, err error) {
	online, _, _, err := l.NodeGetCPUMap(1, 0, 0)
	if err != nil {
		return nil, "", err
	}
	mask = make([]byte, len(online))
	var kept []int
	for cpu := range 8 * len(online) {
		bit := byte(1) << (cpu % 8)
		if online[cpu/8]&bit != 0 && (len(cpus) == 0 || slices.Contains(cpus, cpu)) {
			mask[cpu/8] |= bit
			kept = append(kept, cpu)
		}
	}
	if len(kept) == 0 {
		return nil, "", fmt.Errorf("none of the shared CPUs %s is online", cpuList(cpus))
	}
	return mask, cpuList(kept), nil
}
