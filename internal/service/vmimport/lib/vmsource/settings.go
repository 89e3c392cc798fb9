package vmsource

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// setting is something that the source asks for, and that the cluster may refuse: it can need a permission, a cluster version or
// a feature of a node. A refusal drops the setting, and never fails the import.
type setting struct {
	finding Finding
	set     func(*api.VM)
}

// offer reports a setting as imported. It reaches the VM only through KeepSettings.
func (s *Source) offer(outcome, item, detail string, set func(*api.VM)) {
	s.Note(outcome, item, "%s", detail)
	s.settings = append(s.settings, setting{s.Findings[len(s.Findings)-1], set})
}

// KeepSettings passes the optional settings to try, which applies one to the VM, or says why it cannot. It corrects the findings.
// Call it after Connect.
func (s *Source) KeepSettings(try func(set func(*api.VM)) (refusal string)) {
	for _, o := range s.settings {
		at := slices.Index(s.Findings, o.finding)
		if at < 0 { // its NIC was dropped
			continue
		}
		if refusal := try(o.set); refusal != "" {
			s.Findings[at] = Finding{Outcome: Dropped, Item: o.finding.Item, Detail: api.CleanText(o.finding.Detail+": "+refusal, 255)}
		}
	}
	s.settings = nil
}

// CompareSettings only corrects the findings, by a VM whose settings have been decided already.
func (s *Source) CompareSettings(vm *api.VM, refusal string) {
	s.KeepSettings(func(set func(*api.VM)) string {
		if Has(vm, set) {
			return ""
		}
		return refusal
	})
}

// With returns a copy of a VM with a change to it, its disks or its NICs.
func With(vm *api.VM, set func(*api.VM)) *api.VM {
	out := *vm
	out.Disks = slices.Clone(vm.Disks)
	out.NICs = slices.Clone(vm.NICs)
	set(&out)
	return &out
}

// Has reports whether a VM has a setting already.
func Has(vm *api.VM, set func(*api.VM)) bool {
	before, _ := json.Marshal(vm) // a plain struct
	after, _ := json.Marshal(With(vm, set))
	return bytes.Equal(before, after)
}

// positive parses a number. It returns 0 for anything but a positive one that fits into 32 bits.
func positive(text string) float64 {
	n, err := strconv.ParseFloat(text, 64)
	if err == nil && n > 0 && n <= math.MaxUint32 {
		return n
	}
	return 0
}

func (s *Source) offerWeight(weight float64) {
	const least, most = 2, 10_000
	if n := int(min(max(math.Round(weight), least), most)); weight > 0 && n != api.CPUWeightDefault {
		s.offer(Kept, "CPU weight", fmt.Sprint("cpu_weight ", n), func(vm *api.VM) { vm.CPUWeight = n })
	}
}

func (s *Source) offerCPULimit(percent float64) {
	if n := int(math.Ceil(percent)); n > 0 && n < 100 {
		s.offer(Kept, "CPU limit", fmt.Sprintf("%d%% of each vCPU", n), func(vm *api.VM) { vm.CPULimitPercent = n })
	}
}

func (s *Source) offerHugePages(size string) {
	s.offer(Kept, "huge pages", size, func(vm *api.VM) { vm.HugePages = size })
}

func (s *Source) offerNested(enabled string) {
	if isTrue(enabled) {
		s.offer(Kept, "nested virtualization", "on, with the node's CPU model", func(vm *api.VM) { vm.NestedVirtualization = true })
	}
}

func (s *Source) offerNoDisplay() {
	s.offer(Kept, "display", "none", func(vm *api.VM) {
		vm.Graphics = api.GraphicsNone
		vm.Video = api.VideoNone
	})
}

// offerTotalLimits converts limits that reads and writes share. Each direction gets the whole, unless it has a limit of its own.
func (s *Source) offerTotalLimits(disk string, iops, bytesPerSecond int64) {
	if iops == 0 && bytesPerSecond == 0 {
		return
	}
	fill := func(limit *int64, total int64) {
		if *limit == 0 {
			*limit = total
		}
	}
	s.offer(Changed, "I/O limit of disk "+disk, "applies to reads and writes separately", func(vm *api.VM) {
		at := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Name == disk })
		if at < 0 { // it was detached during an interrupted import
			return
		}
		d := &vm.Disks[at]
		fill(&d.ReadIOPSMax, iops)
		fill(&d.WriteIOPSMax, iops)
		fill(&d.ReadBytesPerSecondMax, bytesPerSecond)
		fill(&d.WriteBytesPerSecondMax, bytesPerSecond)
	})
}

// offerShares converts VMware's CPU shares, of which a VM normally has 1000 for each vCPU.
func (s *Source) offerShares(shares string) {
	const normal = 1000
	perCPU := map[string]float64{"low": normal / 2, "high": normal * 2}[strings.ToLower(shares)]
	s.offerWeight(max(perCPU, positive(shares)/float64(s.VM.CPUs)) * api.CPUWeightDefault / normal)
}

// offerVMwareSettings reads the settings that a .vmx file and an OVF's ExtraConfig share. take uses one by its key.
func (s *Source) offerVMwareSettings(take func(key string) string) {
	s.offerShares(take("sched.cpu.shares"))
	if oneOf(take("sched.cpu.latencysensitivity"), "high") {
		s.offer(Kept, "latency sensitivity", "dedicated_cpus", func(vm *api.VM) { vm.DedicatedCPUs = true })
	}
	if isTrue(take("sched.mem.lpage.enable1gpage")) {
		s.offerHugePages(api.HugePages1GiB)
	}
	if isFalse(take("svga.present")) {
		s.offerNoDisplay()
	}
}
