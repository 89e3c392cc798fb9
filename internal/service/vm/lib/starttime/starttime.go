// Package starttime says how long a hypervisor may take to start a guest.
package starttime

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const (
	base           = time.Minute
	perGiB         = time.Second
	perReservedGiB = 4 * time.Second // all memory is allocated and cleared before the guest runs
)

// Limit grows with the guest's memory.
func Limit(spec plugins.DomainSpec) time.Duration {
	rate := perGiB
	if len(spec.Devices) > 0 || spec.Dedicated.HugePageBytes != 0 {
		rate = perReservedGiB
	}
	return base + time.Duration(spec.MostMemory()/api.GiB)*rate
}
