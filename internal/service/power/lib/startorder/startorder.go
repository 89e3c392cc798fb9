// Package startorder decides for which VM another one waits after a boot or a cluster shutdown.
package startorder

import (
	"fmt"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// How long a VM that is ready to start waits for one with a higher priority.
const (
	priorityWait = 30 * time.Second
	groupWait    = 2 * time.Minute  // in its group
	storageWait  = 10 * time.Minute // in its group, whose storage is not up
	queueWait    = 15 * time.Minute // that is itself waiting for its turn
)

// The beginnings of the reasons of waiting VMs. Nodes read them in each other's reports.
const (
	ForStorage  = "waiting for its storage: "
	forPriority = "waiting for a higher priority: "
	forGroup    = "waiting for its group: "
)

// Pending is a VM that should run and does not.
type Pending struct {
	VM     *api.VM
	Reason string // empty if its node is not reporting
}

// Wait says why a VM that has been ready for so long still waits; empty: it may start. It names only the VMs of its own group.
func Wait(vm *api.VM, ready time.Duration, pending []Pending) (reason string) {
	for _, other := range pending {
		if other.VM.Priority <= vm.Priority {
			continue
		}
		grouped := vm.Group != "" && vm.Group == other.VM.Group && vm.Tenant == other.VM.Tenant
		switch {
		case ready >= limit(other.Reason, grouped):
		case grouped:
			return fmt.Sprintf("%svm %s of group %s starts first", forGroup, other.VM.Name, vm.Group)
		default:
			reason = fmt.Sprintf("%sVMs with a priority above %d start first", forPriority, vm.Priority)
		}
	}
	return reason
}

// limit lets VMs that wait for the same missing VM give up one after the other, so that they keep their order.
func limit(reason string, grouped bool) time.Duration {
	switch {
	case strings.HasPrefix(reason, forPriority):
		return queueWait
	case !grouped:
		return priorityWait
	case strings.HasPrefix(reason, forGroup):
		return queueWait
	case strings.HasPrefix(reason, ForStorage):
		return storageWait
	}
	return groupWait
}
