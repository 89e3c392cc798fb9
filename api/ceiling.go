package api

import (
	"fmt"
	"slices"
)

// RateCeiling bounds the rates of each disk and of each network interface of a tenant's VMs; 0: no bound.
type RateCeiling struct {
	IOLimits `hcl:"inline"`

	NetworkBytesPerSecondMax int64 `json:"network_bytes_per_second_max,omitzero"` // for each direction
}

// The fields of RateCeiling, and the limits of a VM that have none there.
const (
	RateReadIOPS   = "read_iops_max"
	RateWriteIOPS  = "write_iops_max"
	RateReadBytes  = "read_bytes_per_second_max"
	RateWriteBytes = "write_bytes_per_second_max"
	RateNetwork    = "network_bytes_per_second_max"
	RateCPU        = "cpu_limit_percent"
	RateCPUWeight  = "cpu_weight" // below the default
)

// Of returns the bound of a rate; 0: there is none. The ceiling may be nil.
func (c *RateCeiling) Of(rate string) int64 {
	if c == nil {
		return 0
	}
	return map[string]int64{RateReadIOPS: c.ReadIOPSMax, RateWriteIOPS: c.WriteIOPSMax, RateReadBytes: c.ReadBytesPerSecondMax,
		RateWriteBytes: c.WriteBytesPerSecondMax, RateNetwork: c.NetworkBytesPerSecondMax}[rate]
}

func (c *RateCeiling) check(p *problems) {
	if c != nil {
		c.IOLimits.check(p, func(field string) string { return "ceiling." + field })
		checkNICRate(p, "ceiling."+RateNetwork, c.NetworkBytesPerSecondMax)
	}
}

// RateLimit is one limit of a VM.
type RateLimit struct {
	Rate   string // e.g. RateReadIOPS
	Device string // name of the disk, or of the interface's network
	Field  string // in the VM's JSON
	Max    int64  // 0: no limit
}

// Text is a value of the rate for people.
func (l RateLimit) Text(value int64) string {
	switch l.Rate {
	case RateReadIOPS, RateWriteIOPS, RateCPU, RateCPUWeight:
		return fmt.Sprint(value)
	}
	return FormatSize(value) + "/s"
}

// WithRateLimits returns a copy of the VM in which each limit is what limit returns for it.
func (v *VM) WithRateLimits(limit func(RateLimit) int64) *VM {
	out := *v
	out.Disks, out.NICs = slices.Clone(v.Disks), slices.Clone(v.NICs)
	for i := range out.Disks {
		d := &out.Disks[i]
		set := func(rate string, value *int64) {
			*value = limit(RateLimit{rate, d.Name, fmt.Sprintf("disks[%d].%s", i, rate), *value})
		}
		set(RateReadIOPS, &d.ReadIOPSMax)
		set(RateWriteIOPS, &d.WriteIOPSMax)
		set(RateReadBytes, &d.ReadBytesPerSecondMax)
		set(RateWriteBytes, &d.WriteBytesPerSecondMax)
	}
	for i := range out.NICs {
		n := &out.NICs[i]
		n.BytesPerSecondMax = limit(RateLimit{RateNetwork, n.Network, fmt.Sprintf("nics[%d].bytes_per_second_max", i), n.BytesPerSecondMax})
	}
	out.CPULimitPercent = int(limit(RateLimit{Rate: RateCPU, Field: RateCPU, Max: int64(v.CPULimitPercent)}))
	weight := RateLimit{Rate: RateCPUWeight, Field: RateCPUWeight}
	if v.CPUWeight < CPUWeightDefault {
		weight.Max = int64(v.CPUWeight)
	}
	if wanted := limit(weight); wanted != weight.Max {
		out.CPUWeight = int(wanted)
	}
	return &out
}

// RateLimits lists the limits of all devices of the VM, including those that are 0.
func (v *VM) RateLimits() (all []RateLimit) {
	v.WithRateLimits(func(l RateLimit) int64 {
		all = append(all, l)
		return l.Max
	})
	return all
}

// LowerLimit is the stricter of two limits, of which 0 means none.
func LowerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
