package plugins

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// ResourceProber is a Hypervisor that can dedicate CPUs and huge pages to guests.
type ResourceProber interface {
	// Resources describes the host as it is now: huge pages can be reserved at any time.
	Resources(ctx context.Context) (api.NodeResources, error)
}
