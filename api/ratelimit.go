package api

import "fmt"

// The range of VM.CPUWeight, which is that of cgroup v2 without the 1 that libvirt refuses.
const (
	CPUWeightDefault = 100
	cpuWeightMin     = 2
	cpuWeightMax     = 10_000
)

// The range of NIC.BytesPerSecondMax. The kernel drops packets that exceed one second's worth, and they can have 64 KiB.
const (
	nicRateMin = 128 * KiB
	nicRateMax = 3 * GiB // the burst of that second must fit in 32 bits
)

func (v *VM) checkRateLimits(p *problems) {
	if v.CPUWeight != 0 && (v.CPUWeight < cpuWeightMin || v.CPUWeight > cpuWeightMax) {
		_ = p.add("cpu_weight", "is %d", v.CPUWeight).Allow("%d to %d", cpuWeightMin, cpuWeightMax)
	}
	if v.CPULimitPercent < 0 || v.CPULimitPercent > 100 {
		_ = p.add("cpu_limit_percent", "is %d", v.CPULimitPercent).Allow("1 to 100, or 0 for no limit")
	}
	for i, n := range v.NICs[:min(len(v.NICs), NICsMax)] {
		checkNICRate(p, fmt.Sprintf("nics[%d].bytes_per_second_max", i), n.BytesPerSecondMax)
	}
}

func checkNICRate(p *problems, field string, rate int64) {
	if rate != 0 && (rate < nicRateMin || rate > nicRateMax) {
		_ = p.add(field, "is %d", rate).Allow("%s to %s, or 0 for no limit", FormatSize(nicRateMin), FormatSize(nicRateMax))
	}
}
