package plugins

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// Redirects is a hypervisor on which others can point a guest's drive at another file. Domain.Drift then has an entry that begins
// with DiskDrift, also after the guest has stopped, if its definition still shows the change.
type Redirects interface {
	// Redirects lists the disks that a domain no longer writes to, as it is now. File is empty for one that was only detached.
	// An unknown domain has none.
	Redirects(ctx context.Context, id string) (found []api.Redirect, executing bool, err error)

	// FindOverlay looks beside a disk for an overlay that was written after it; nil: there is none. It needs no domain.
	FindOverlay(ctx context.Context, disk Source) (*api.Redirect, error)

	// EndRedirect carries out the decision of a redirect while the guest is off, after which neither method finds it. The file
	// is kept.
	EndRedirect(ctx context.Context, id string, disk DiskSpec, r api.Redirect) error
}

// DiskDrift begins each drift of a guest's disks.
const DiskDrift = "disks: "
