package plugins

import "context"

// Confiner is a Hypervisor that can keep running guests off the CPUs that are dedicated to others.
type Confiner interface {
	// Confine moves all threads of a guest, except its dedicated vCPUs, to the shared host CPUs; empty: to all CPUs.
	// That lasts until the guest stops or migrates, covers vCPUs that are added later, and is no drift. Calling it
	// again, or for a guest that is not running, changes nothing.
	Confine(ctx context.Context, id string, shared []int) error
}
