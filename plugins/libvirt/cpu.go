package libvirt

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

type cpuXML struct {
	Mode     string          `xml:"mode,attr,omitempty"`
	Match    string          `xml:"match,attr,omitempty"`
	Check    string          `xml:"check,attr,omitempty"`
	Model    *cpuModelXML    `xml:"model"`
	Topology *topologyXML    `xml:"topology"`
	NUMA     *numaXML        `xml:"numa"`
	Features []cpuFeatureXML `xml:"feature"`
	Address  *maxPhysAddrXML `xml:"maxphysaddr"`
}

type maxPhysAddrXML struct {
	Mode string `xml:"mode,attr"`
	Bits int    `xml:"bits,attr,omitempty"`
}

// addressBits is the width of the guest's physical addresses; 0: QEMU's default. The CPU may be nil.
func (c *cpuXML) addressBits() int {
	if c == nil || c.Address == nil {
		return 0
	}
	return c.Address.Bits
}

// addedFeatures lists the optionalFeatures and intelFeatures that a running guest needs on every node. The CPU may be nil.
func (c *cpuXML) addedFeatures() (added []string) {
	if c == nil {
		return nil
	}
	known := append(optionalFeatures(), intelFeatures()...)
	for _, f := range c.Features {
		if f.Policy == "require" && slices.Contains(known, f.Name) {
			added = append(added, f.Name)
		}
	}
	slices.Sort(added)
	return added
}

type cpuModelXML struct {
	Fallback string `xml:"fallback,attr,omitempty"`
	Value    string `xml:",chardata"`
}

type topologyXML struct {
	Sockets int `xml:"sockets,attr"`
	Dies    int `xml:"dies,attr,omitempty"`
	Cores   int `xml:"cores,attr"`
	Threads int `xml:"threads,attr"`
}

type cpuFeatureXML struct {
	Policy string `xml:"policy,attr"`
	Name   string `xml:"name,attr"`
}

// maximum is the CPU of software emulation: all that this QEMU can emulate.
const maximum = "maximum"

// hostModel is the machine's own CPU, as far as libvirt has a model for it.
const hostModel = "host-model"

// levelBase is the model on which the levels of x86-64 are built: it belongs
// to no vendor, and is one that libvirt and QEMU have always known.
const levelBase = "kvm64"

// levels lists what each level of x86-64 adds (System V psABI for x86-64,
// micro-architecture levels), as libvirt names features. From level 3 on AES is
// in it: every CPU that has the level has AES, and TLS is slow without.
func levels() []struct {
	name     string
	features []string
} {
	return []struct {
		name     string
		features []string
	}{
		{api.CPULevel1, nil},
		{api.CPULevel2, []string{"cx16", "lahf_lm", "popcnt", "pni", "sse4.1", "sse4.2", "ssse3"}},
		{api.CPULevel3, []string{"abm", "aes", "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "movbe", "pclmuldq", "xsave"}},
		{api.CPULevel4, []string{"avx512f", "avx512bw", "avx512cd", "avx512dq", "avx512vl"}},
	}
}

// optionalFeatures are in no level of x86-64, or not in the lower ones, and are added where all nodes have them: the
// speculation controls of Intel and AMD, PCID, which makes page table isolation cheaper, AES, and pages of 1 GiB.
func optionalFeatures() []string {
	return []string{"aes", "amd-ssbd", "amd-stibp", "ibpb", "ibrs", "invpcid", "md-clear", "pcid", "pdpe1gb", "smap", "smep",
		"spec-ctrl", "ssbd", "stibp", "virt-ssbd"}
}

// intelFeatures tell a guest which flaws its CPU lacks, so that it omits their mitigations, and which fixes its microcode has. They
// are added like optionalFeatures. KVM also emulates some on AMD, where newer QEMU hides them, and hosts without TSX may lack taa-no.
func intelFeatures() []string {
	return []string{"arch-capabilities", "bhi-no", "fb-clear", "fbsdp-no", "gds-no", "ibrs-all", "its-no", "mds-no", "pbrsb-no",
		"pschange-mc-no", "psdp-no", "rdctl-no", "rfds-clear", "rfds-no", "sbdr-ssdp-no", "skip-l1dfl-vmentry", "ssb-no"}
}

// withoutIntelFeatures is the CPU whose change needs a restart. A guest that runs without those features is only slower.
func withoutIntelFeatures(cpu plugins.CPUSpec) plugins.CPUSpec {
	required := cpu.Require
	cpu.Require = nil
	for _, feature := range required {
		if !slices.Contains(intelFeatures(), feature) {
			cpu.Require = append(cpu.Require, feature)
		}
	}
	return cpu
}

// noTSXModels are models that QEMU has only with TSX, which Debian's kernel turns off, by the names of their variants without it.
var noTSXModels = map[string]string{"SapphireRapids-noTSX": "SapphireRapids", "GraniteRapids-noTSX": "GraniteRapids"}

func tsxFeatures() []string { return []string{"hle", "rtm", "taa-no", "tsx-ldtrk"} }

// namedCPU is a model of QEMU, or one of noTSXModels.
func namedCPU(name string) *cpuXML {
	c := &cpuXML{Mode: "custom", Match: "exact", Model: &cpuModelXML{Fallback: "forbid", Value: name}}
	if base := noTSXModels[name]; base != "" {
		c.Model.Value = base
		c.disable(tsxFeatures())
	}
	return c
}

// levelCPU is a level of x86-64 as libvirt is told, or nil for another model.
func levelCPU(name string) *cpuXML {
	c := &cpuXML{Mode: "custom", Match: "exact", Model: &cpuModelXML{Fallback: "forbid", Value: levelBase}}
	for _, l := range levels() {
		c.require(l.features)
		if l.name == name {
			return c
		}
	}
	return nil
}

func (c *cpuXML) require(features []string) { c.add("require", features) }

func (c *cpuXML) disable(features []string) { c.add("disable", features) }

func (c *cpuXML) add(policy string, features []string) {
	for _, f := range features {
		if feature := (cpuFeatureXML{Policy: policy, Name: f}); !slices.Contains(c.Features, feature) { // libvirt refuses one twice
			c.Features = append(c.Features, feature)
		}
	}
}

// allowNesting adds the virtualization extensions of both vendors. At the start, libvirt keeps those that the host has.
func (c *cpuXML) allowNesting() {
	for _, name := range []string{"vmx", "svm", "npt", "nrip-save"} {
		c.Features = append(c.Features, cpuFeatureXML{Policy: "optional", Name: name})
	}
}

// checkCPU refuses names that no hypervisor gives to models and features.
func checkCPU(spec plugins.DomainSpec) error {
	names := append(slices.Clone(spec.CPU.Require), spec.CPU.Disable...)
	if spec.CPU.Model != "" {
		names = append(names, spec.CPU.Model)
	}
	for _, name := range names {
		if err := api.CheckCPUModel("cpu_model", name); err != nil {
			return err.On(api.KindVM, spec.Name)
		}
	}
	if spec.MostCPUs() > api.GuestCPUsMax {
		return wrongSpec(spec, "cpus", "%d is more vCPUs than a VM can start with", spec.MostCPUs()).
			Allow("at most %d, which also applies to cpus_max", api.GuestCPUsMax)
	}
	if t := spec.Topology; t != (api.CPUTopology{}) && t.Sockets*t.Cores*t.Threads != spec.MostCPUs() {
		return wrongSpec(spec, "cpu_topology", "invalid value %+v", t).Allow("%d vCPUs in total", spec.MostCPUs())
	}
	return nil
}

// buildCPU is the CPU of a guest. Features that are asked for and that the
// machine lacks make the start fail, never the guest a poorer one.
func buildCPU(spec plugins.DomainSpec, virtType string) *cpuXML {
	want := spec.CPU
	var c *cpuXML
	switch {
	case want.Model == maximum || want.Model == "" && virtType != "kvm":
		c = &cpuXML{Mode: maximum}
	case want.Model == "":
		c = &cpuXML{Mode: hostModel}
	default:
		if c = levelCPU(want.Model); c == nil {
			c = namedCPU(want.Model)
		}
		c.Check = "partial" // more would refuse what the hypervisor itself adds
		if want.Probed {    // libvirt would check its own definition of the model, which may have features that QEMU has dropped, e.g. mpx
			c.Check = "none"
		}
		c.require(want.Require)
		if want.Nested { // the other modes include the extensions wherever the host allows nesting
			c.allowNesting()
		}
		c.disable(want.Disable)
	}
	if want.AddressBits != 0 {
		c.Address = &maxPhysAddrXML{Mode: "emulate", Bits: want.AddressBits}
	}
	if t := spec.Topology; t != (api.CPUTopology{}) {
		c.Topology = &topologyXML{Sockets: t.Sockets, Dies: 1, Cores: t.Cores, Threads: t.Threads}
	} else if spec.OneSocket {
		c.Topology = &topologyXML{Sockets: 1, Dies: 1, Cores: spec.MostCPUs(), Threads: 1}
	}
	return c
}
